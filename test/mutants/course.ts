// Runs MIT's own tests of the labs 2A to 2C, which cover Figure 2, without the rule tests and the extra ones.

import { runTest } from "../../tools/labs/run.js";
import type { Subject } from "../../tools/labs/subject.js";
import { suite2A } from "../../tools/labs/suites/2a.js";
import { suite2B } from "../../tools/labs/suites/2b.js";
import { suite2C } from "../../tools/labs/suites/2c.js";
import { seedsOf } from "../harness/runner/depth.js";
import type { CourseJob, Tell, Verdict } from "./job.js";

const TESTS = [suite2A, suite2B, suite2C]
  .flatMap(({ tests }) => tests)
  .filter(({ title }) => !/^(rule|extra): /.test(title));

/** Counts a bug as caught once a test has failed with more than half of the job's seeds. */
export async function runCourse(subject: Subject, { firstSeed, runs }: CourseJob, tell: Tell): Promise<Verdict> {
  let failures = 0;
  for (const [i, seed] of seedsOf(runs, firstSeed).entries()) {
    tell({ run: i + 1, seed });
    const verdict = await firstFailure(subject, seed);
    if (verdict === null) continue;
    failures++;
    if (failures > runs / 2) return verdict;
  }
  return { caught: false, by: "", detail: `a test fails with ${failures} of ${runs} seeds` };
}

async function firstFailure(subject: Subject, seed: number): Promise<Verdict | null> {
  for (const test of TESTS) {
    try {
      await runTest(test, subject, { seed, time: "virtual" });
    } catch (error) {
      return { caught: true, by: test.title, detail: String(error) };
    }
  }
  return null;
}
