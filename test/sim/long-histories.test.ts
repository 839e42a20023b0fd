// @module-tag slow

import { expect, test } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import { checkLinearizable } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";
import { revisedHistory } from "./revision-data.js";

test("with revisions, 100,000 operations take about ten times the steps of 10,000", () => {
  const stepsOf = (operations: number, unknown: number): number => {
    const shape = { operations, clients: 20, keys: 50, unknown, expiry: unknown === 0 ? 0.01 : 0 };
    const history = revisedHistory(new SeededRandom(SEED), shape);
    const result = checkLinearizable(history);
    expect(result).toMatchObject({ verdict: "linearizable", operations });
    return result.nodes;
  };
  expect(stepsOf(100_000, 0)).toBeLessThan(12 * stepsOf(10_000, 0));
  expect(stepsOf(30_000, 0.01)).toBeLessThan(100_000);
});
