import { LabError } from "../../../../tools/labs/lab.js";
import { messageOf } from "../../../../tools/labs/report.js";
import { RULE_TESTS } from "../../../../tools/labs/rules/index.js";
import { runTest } from "../../../../tools/labs/run.js";
import type { Subject } from "../../../../tools/labs/subject.js";
import type { LabTest } from "../../../../tools/labs/test.js";
import { SEED } from "../../../harness/runner/depth.js";

export const ALL_RULES: readonly LabTest[] = Object.values(RULE_TESTS).flat();

export interface Verdict {
  readonly title: string;
  readonly status: "passed" | "failed" | "skipped";
  /** The failure with its details, or the notice of a skip. */
  readonly text: string;
}

export async function verdictOf(test: LabTest, subject: Subject, seed = SEED): Promise<Verdict> {
  const { title } = test;
  try {
    const { skipped } = await runTest(test, subject, { seed, time: "virtual" });
    return { title, status: skipped === undefined ? "passed" : "skipped", text: skipped ?? "" };
  } catch (error) {
    const details = error instanceof LabError ? error.details : [];
    return { title, status: "failed", text: [messageOf(error), ...details].join("\n") };
  }
}

/** Runs tests up to the first that does not pass, and returns its verdict, or null. */
export async function firstNotPassed(
  tests: readonly LabTest[],
  subject: Subject,
  seed = SEED,
): Promise<Verdict | null> {
  for (const test of tests) {
    const verdict = await verdictOf(test, subject, seed);
    if (verdict.status !== "passed") return verdict;
  }
  return null;
}
