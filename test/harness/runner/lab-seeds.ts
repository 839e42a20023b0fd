import { relative, resolve } from "node:path";

import { RemoteError } from "../../../labrpc/index.js";
import { type Lab, LabError, LIMIT_MS } from "../../../tools/labs/lab.js";
import { type Outcome, runTest, summary } from "../../../tools/labs/run.js";
import { recapOf } from "../../../tools/labs/student/recap.js";
import { titleFor, type Subject } from "../../../tools/labs/subject.js";
import type { LabTest } from "../../../tools/labs/test.js";
import { isDebugged } from "../../../tools/timeout/index.js";
import { replayCommand } from "./replay-command.js";
import { withinRunLimit } from "./run-limit.js";
import { parseLabSettings } from "./settings.js";
import { unwatch, watch } from "./watchdog.js";

export const settings = parseLabSettings(process.env);

/** `kvraft lab` writes its pages there too. */
const PAGE_FOLDER = resolve("kvraft-lab");

/**
 * The real time for one run, not counting waits for a core. A simulated run takes a few seconds, unless it is a
 * runaway.
 */
const REAL_LIMIT_MS = settings.time === "virtual" ? 60_000 : LIMIT_MS + 30_000;
/** The extra time after which the watchdog thread kills a process whose own timers cannot fire. */
const WATCHDOG_GRACE_MS = 10_000;
const HANG = "The test hangs, so its process was killed. Look for an endless loop that waits for no timer or message.";

/** The files whose first failure has been explained. Their other tests and seeds often fail for the same reason. */
const explainedFiles = new Set<string>();

/** Prints a test's lines in one write that bypasses vitest, so that concurrent files do not interleave them. */
export function print(lines: readonly string[]): void {
  process.stdout.write(`${lines.join("\n")}\n`);
}

/**
 * Runs a test with each seed, and returns the lines that report its success. `onRecap` gets the recap of a file's first
 * failure.
 */
export async function runSeeds(
  labTest: LabTest,
  subject: Subject,
  file: string,
  onRecap?: (lines: readonly string[]) => void,
): Promise<readonly string[]> {
  const name = titleFor(subject, labTest.title);
  const { seeds, time } = settings;
  // Recording adds a fifth to a run's time, so a failed run is repeated for its report, if it can be.
  const recordsAtOnce = time === "real" || isDebugged();
  const outcomes: Outcome[] = [];
  const failures: { seed: number; error: unknown }[] = [];
  const followsFailure = explainedFiles.has(file);
  const started = performance.now();
  for (const seed of seeds) {
    const replay = replayCommand(file, name, seed, time);
    let recorded: Lab | undefined;
    const run = (isRecorded: boolean): Promise<Outcome> => {
      watch(REAL_LIMIT_MS + WATCHDOG_GRACE_MS, recapOf(name, [HANG], replay).join("\n"));
      const onLab = isRecorded ? (lab: Lab): void => void (recorded = lab) : undefined;
      return withinRunLimit(REAL_LIMIT_MS + WATCHDOG_GRACE_MS, () =>
        runTest(labTest, subject, { seed, time, realLimitMs: REAL_LIMIT_MS, onLab }),
      );
    };
    try {
      const outcome = await run(recordsAtOnce);
      if (outcome.skipped !== undefined) throw new LabError(`the test was skipped: ${outcome.skipped}`);
      outcomes.push(outcome);
    } catch (error) {
      failures.push({ seed, error });
      const heading = [`Test: ${name} ...`, `  ... FAILED with seed ${seed}: ${messageOf(error)}`];
      if (explainedFiles.has(file)) {
        print([...heading, `  Explain it: ${replay}`]);
        continue;
      }
      explainedFiles.add(file);
      if (!recordsAtOnce) await Promise.allSettled([run(true)]);
      unwatch();
      // The report needs many modules, so a run that passes does not load it.
      const { causeOf, reportOf } = await import("../../../tools/labs/student/failure.js");
      if (recorded?.journal) (await import("./compiled.js")).ensurePageIsBuilt();
      const failure = { title: name, seed, error, journal: recorded?.journal ?? null };
      print([...heading, ...(await reportOf(failure, replay, PAGE_FOLDER))]);
      onRecap?.(recapOf(name, [messageOf(error), ...causeOf(failure), ...placeOf(exceptionOf(error))], replay));
    } finally {
      unwatch();
    }
  }
  const [first] = failures;
  if (first) {
    // vitest prints equal errors only once.
    if (followsFailure) {
      throw verdict(`fix the first failure of ${file} first; the output above has each test's message`);
    }
    const list = failures.map(({ seed }) => seed).join(", ");
    const which = seeds.length === 1 ? `seed ${first.seed}` : `seeds ${list} of ${seeds.length}`;
    const again = replayCommand(file, name, first.seed, time);
    throw verdict(`${messageOf(first.error)}\nfailed with ${which}; again: ${again}`, exceptionOf(first.error));
  }
  return seeds.length === 1 ? outcomes[0]!.lines : summary(name, outcomes, performance.now() - started);
}

/** Returns the error for vitest, which would dump a LabError's fields, and show this runner's source for a stack. */
function verdict(message: string, cause?: unknown): Error {
  const error = new Error(message, cause === undefined ? {} : { cause });
  error.stack = `${error.name}: ${error.message}`;
  return error;
}

/** Returns the exception that has failed a run, or undefined if a check has. */
function exceptionOf(error: unknown): unknown {
  if (error instanceof RemoteError) return error.cause ?? error;
  return error instanceof LabError ? exceptionOf(error.cause) : error;
}

/** Names the innermost line of an exception's stack that is in a file. */
function placeOf(exception: unknown): string[] {
  const stack = exception instanceof Error ? (exception.stack ?? "") : "";
  const [, path, line] = /^ +at (?:.*? \()?(?!.*node:)(.+):(\d+):\d+\)?$/m.exec(stack) ?? [];
  return path === undefined ? [] : [`Thrown at ${relative(".", path)}:${line}`];
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
