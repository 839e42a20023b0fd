import { explain, messageOf } from "../../tools/labs/report.js";
import { runTest } from "../../tools/labs/run.js";
import { SUITES } from "../../tools/labs/suites/index.js";
import type { LabTest } from "../../tools/labs/test.js";
import { adaptedFor } from "../harness/labs/paper-messages.js";
import { withShippedRules } from "../harness/labs/shipped-tests.js";
import { loadSolution } from "../harness/labs/solutions.js";
import type { LabJob, Tell, Verdict } from "./job.js";
import type { LabCheck } from "./mutant.js";

/** Returns the test that a check names. @throws Error unless its lab has exactly one such test. */
export function labTestOf({ part, test }: Pick<LabCheck, "part" | "test">): LabTest {
  const found = withShippedRules(SUITES[part]).tests.filter(({ title }) => title.includes(test));
  if (found.length !== 1) throw new Error(`lab ${part} has ${found.length} tests with "${test}" in the title, not one`);
  return found[0]!;
}

/** Runs one test of a lab on the shipped code, as `vitest -t PART` does. The verdict's detail is its report. */
export async function runLabTest(job: LabJob, tell: Tell): Promise<Verdict> {
  const test = labTestOf(job);
  const seed = job.firstSeed;
  const subject = adaptedFor(test, await loadSolution(job.part));
  tell({ run: 1, seed });
  try {
    const { skipped } = await runTest(test, subject, { seed, time: "virtual" });
    return { caught: skipped !== undefined, by: test.title, detail: skipped ?? "" };
  } catch (error) {
    return { caught: true, by: test.title, detail: [messageOf(error), ...explain(error, [], null)].join("\n") };
  }
}
