// The lab tester's output for a student's failed test: the explanation, the visualizer's page, the replay command,
// and the recap with which a failed run ends.

import { join } from "node:path";

import { shellWord } from "../../../runtime/index.js";
import { writeInspector } from "../../visualizer/index.js";
import type { Journal } from "../journal/journal.js";
import { recordOf } from "../reports/recording.js";
import { explain, gistOf, messageOf } from "../report.js";
import { placesOf } from "./evaluate.js";
import type { Job } from "./job.js";

/** With these limits, a recap and the totals fit a terminal of 80 by 24. */
const RECAP_COLUMNS = 78;
const PARAGRAPH_ROWS = 4;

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
export function reportOf(failure: Failure, replay: string, folder: string | null): string[] {
  const { error, journal } = failure;
  return [
    ...attempt("explanation", () => explain(error, placesOf(error), journal)),
    "",
    ...attempt("page", () => writePage(failure, replay, folder)),
    `  Run this test alone: ${replay}`,
    "",
  ];
}

/** Returns the paragraphs that name a failure's cause in its recap. Like `reportOf`, it never throws. */
export function causeOf({ error, journal }: Failure): string[] {
  return attempt("explanation", () => gistOf(error, placesOf(error), journal));
}

/**
 * Repeats a run's first failure in a few rows, because its report has scrolled away by the end of the run.
 */
export function recapOf(title: string, paragraphs: readonly string[], replay: string): string[] {
  const rows = paragraphs.flatMap(rowsOf).map((row) => `  ${row}`);
  return [`First failure: ${title}`, ...rows, "The details are above. To replay it:", ...commandRows(replay)];
}

/** One word of a shell command, with its quotes and escapes. An option and its value count as one. */
const SHELL_WORD = /(?:--?[a-z]+ )?(?:"[^"]*"|'[^']*'|\\.|\S)+/g;

/**
 * Breaks a long command between words, with backslashes, so that it fits the terminal and can still be pasted. On
 * Windows it stays whole, because cmd.exe and PowerShell continue a line in different ways.
 */
function commandRows(command: string): string[] {
  if (command.length <= RECAP_COLUMNS || process.platform === "win32") return [`  ${command}`];

  const [program, ...words] = command.match(SHELL_WORD) ?? [];
  const rows: string[] = [];
  let row = `  ${program}`;
  for (const word of words) {
    if (`${row} ${word}`.length <= RECAP_COLUMNS) {
      row += ` ${word}`;
    } else {
      rows.push(`${row} \\`);
      row = `    ${word}`;
    }
  }
  return [...rows, row];
}

/** Wraps a paragraph at spaces, and truncates it to `PARAGRAPH_ROWS`. */
function rowsOf(paragraph: string): string[] {
  const text = paragraph.replaceAll(/[\s\p{Cc}]+/gu, " ").trim();
  const row = new RegExp(`\\S.{0,${RECAP_COLUMNS - 1}}(?= |$)|\\S{${RECAP_COLUMNS}}`, "gu");
  const rows = text.match(row) ?? [];
  if (rows.length <= PARAGRAPH_ROWS) return rows;
  return [...rows.slice(0, PARAGRAPH_ROWS - 1), `${rows[PARAGRAPH_ROWS - 1]!.slice(0, RECAP_COLUMNS - 4)} ...`];
}

function attempt(what: string, linesOf: () => string[]): string[] {
  try {
    return linesOf();
  } catch (error) {
    return [`  There is no ${what} of this run: ${messageOf(error)}`];
  }
}

function writePage(failure: Failure, replay: string, folder: string | null): string[] {
  const { title, seed, error, journal } = failure;
  if (journal === null || folder === null) return [];
  const page = join(folder, `${title.replaceAll(/[^\w]+/g, "-").replace(/-$/, "")}.html`);
  writeInspector(page, recordOf(journal, { title, seed, replay, text: messageOf(error), error }));
  return [`  See the whole run in a browser: ${page}`];
}
