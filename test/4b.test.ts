// The tests' bodies are in tools/labs/suites/4b.ts, because `kvraft lab` also runs them on a student's code.

import { expect, test } from "vitest";

import { shardOfKey2023 } from "../tools/labs/shards/contract-2023.js";
import { suite4B } from "../tools/labs/suites/4b.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suite4B);

test("keys are in the same shards as in the course (4B)", () => {
  expect([..."0123456789".split(""), ""].map(shardOfKey2023)).toEqual([8, 9, 0, 1, 2, 3, 4, 5, 6, 7, 0]);
});
