// @module-tag slow

import { expect, test } from "vitest";

import { runTest } from "../../../tools/labs/run.js";
import { suite3A } from "../../../tools/labs/suites/3a.js";
import { loadSolution } from "../../harness/labs/solutions.js";
import { SEED } from "../../harness/runner/depth.js";

test("the speed test counts its thousand appends, and the gets around them", async () => {
  const speed = suite3A.tests.find(({ title }) => title.startsWith("ops complete fast enough"))!;
  const { figures } = await runTest(speed, await loadSolution("3A"), { seed: SEED, time: "virtual" });
  expect(figures).toMatchObject([{ operations: 1002 }]);
});
