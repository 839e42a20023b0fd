import { resolve } from "node:path";

import { type Lab, LabError, LIMIT_MS } from "../../../tools/labs/lab.js";
import { type Outcome, runTest, summary } from "../../../tools/labs/run.js";
import { reportOf } from "../../../tools/labs/student/failure.js";
import { titleFor, type Subject } from "../../../tools/labs/subjects.js";
import type { LabTest } from "../../../tools/labs/test.js";
import { isDebugged } from "../../../tools/timeout/index.js";
import { ensurePageIsBuilt } from "./compiled.js";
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

/** The files whose first failure has been explained. Their other tests and seeds often fail for the same reason. */
const explainedFiles = new Set<string>();

/** Prints a test's lines in one write that bypasses vitest, so that concurrent files do not interleave them. */
export function print(lines: readonly string[]): void {
  process.stdout.write(`${lines.join("\n")}\n`);
}

/** Runs a test with each seed, and returns the lines that report its success. */
export async function runSeeds(labTest: LabTest, subject: Subject, file: string): Promise<readonly string[]> {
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
      watch(REAL_LIMIT_MS + WATCHDOG_GRACE_MS, `"${name}" hangs with seed ${seed}; the process ends. Again: ${replay}`);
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
      if (recorded?.journal) ensurePageIsBuilt();
      const report = reportOf({ title: name, seed, error, journal: recorded?.journal ?? null }, replay, PAGE_FOLDER);
      print([...heading, ...report]);
    } finally {
      unwatch();
    }
  }
  const [first] = failures;
  if (first) {
    if (followsFailure) throw laterFailure(file);
    const list = failures.map(({ seed }) => seed).join(", ");
    const which = seeds.length === 1 ? `seed ${first.seed}` : `seeds ${list} of ${seeds.length}`;
    throw new LabError(
      `${messageOf(first.error)}\nfailed with ${which}; again: ${replayCommand(file, name, first.seed, time)}`,
      undefined,
      { cause: first.error },
    );
  }
  return seeds.length === 1 ? outcomes[0]!.lines : summary(name, outcomes, performance.now() - started);
}

/** vitest prints equal errors only once, and without a stack it shows no excerpt of this runner. */
function laterFailure(file: string): LabError {
  const error = new LabError(`fix the first failure of ${file} first; the output above has each test's message`);
  error.stack = `${error.name}: ${error.message}`;
  return error;
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
