// The lab tester's output for a student's failed test: the explanation, the visualizer's page and the replay command.

import { join } from "node:path";

import { shellWord } from "../../../runtime/index.js";
import type { Journal } from "../journal/journal.js";
import { explain, gistOf, messageOf } from "../report.js";
import { placesOf } from "./evaluate.js";
import type { Job } from "./job.js";

/** A run of a test that has failed. */
export interface Failure {
  readonly title: string;
  readonly seed: number;
  readonly error: unknown;
  readonly journal: Journal | null;
}

/** Returns the command that repeats the run. */
export function replayOf({ title, seed }: Pick<Failure, "title" | "seed">, { file }: Job): string {
  return `npx kvraft lab "${title}"${file && ` ${shellWord(file)}`} --seed ${seed}`;
}

/**
 * Explains a failure in full, and writes its page into `folder`. `replay` is the command that repeats the run.
 * It never throws, because the verdict is already given.
 */
export async function reportOf(failure: Failure, replay: string, folder: string | null): Promise<string[]> {
  const { error, journal } = failure;
  return [
    ...attempt("explanation", () => explain(error, placesOf(error), journal)),
    "",
    ...(await writePage(failure, replay, folder).catch((cause: unknown) => missing("page", cause))),
    `  Run this test alone: ${replay}`,
    "",
  ];
}

/** Returns the paragraphs that name a failure's cause in its recap. Like `reportOf`, it never throws. */
export function causeOf({ error, journal }: Failure): string[] {
  return attempt("explanation", () => gistOf(error, placesOf(error), journal));
}

function attempt(what: string, linesOf: () => string[]): string[] {
  try {
    return linesOf();
  } catch (error) {
    return missing(what, error);
  }
}

function missing(what: string, error: unknown): string[] {
  return [`  There is no ${what} of this run: ${messageOf(error)}`];
}

async function writePage(failure: Failure, replay: string, folder: string | null): Promise<string[]> {
  const { title, seed, error, journal } = failure;
  if (journal === null || folder === null) return [];
  // The recorder takes seconds to load under vitest, and a rule test's failure has no page.
  const { writeRecording } = await import("../reports/recording.js");
  const page = join(folder, `${title.replaceAll(/[^\w]+/g, "-").replace(/-$/, "")}.html`);
  writeRecording(page, journal, { title, seed, replay, text: messageOf(error), error });
  return [`  See the whole run in a browser: ${page}`];
}
