// test/repo/lab-imports.test.ts also runs this file, to list the modules that it loads.

import { expect, test } from "vitest";

import { LabError } from "../../../tools/labs/lab.js";
import { reportOf } from "../../../tools/labs/student/failure.js";
import { SEED } from "../../harness/runner/depth.js";

test("the report of a failure without a journal has the replay command, and no page", async () => {
  const failure = { title: "a rule", seed: SEED, error: new LabError("two votes"), journal: null };
  const report = (await reportOf(failure, "replay", "kvraft-lab")).join("\n");
  expect(report).toContain("Run this test alone: replay");
  expect(report).not.toMatch(/browser|There is no page/);
});
