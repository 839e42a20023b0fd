import { hintsOf } from "../../../tools/labs/reports/hints.js";
import type { Lab } from "../../../tools/labs/lab.js";
import { messageOf } from "../../../tools/labs/report.js";
import { runTest } from "../../../tools/labs/run.js";
import type { Subject } from "../../../tools/labs/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import type { LabTest } from "../../../tools/labs/test.js";
import { storedSeed } from "../../harness/runner/depth.js";

/** The seed of a plain `kvraft lab 2A`. */
const DEFAULT_SEED = storedSeed(1);

/** The cluster tests, which alone judge a solution whose messages the rule tests cannot use. */
export const RAFT_TESTS: readonly LabTest[] = (["2A", "2B", "2C", "2D"] as const).flatMap((part) =>
  SUITES[part].tests.filter(({ isRule }) => !isRule),
);

export interface Failure {
  readonly test: string;
  readonly message: string;
  readonly hints: readonly string[];
}

/** Runs tests as `kvraft lab` does, and returns the first failure, or null if all pass. */
export async function firstFailure(
  tests: readonly LabTest[],
  subject: Subject,
  seed = DEFAULT_SEED,
): Promise<Failure | null> {
  if (tests.length === 0) throw new Error("no test was selected");
  for (const test of tests) {
    let lab: Lab | undefined;
    try {
      await runTest(test, subject, { seed, time: "virtual", realLimitMs: 60_000, onLab: (its) => (lab = its) });
    } catch (error) {
      const hints = lab!.journal === null ? [] : hintsOf(lab!.journal, error);
      return { test: test.title, message: messageOf(error), hints };
    }
  }
  return null;
}
