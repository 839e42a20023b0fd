import { expect, test } from "vitest";

import { runPlan } from "../../../tools/sweep/index.js";
import { planOf } from "../../../tools/sweep/runner/index.js";
import { SMALL } from "../../harness/runner/size.js";
import { sizedTests } from "./nodes.shared.js";

test("half of the plans cut the clients off from the leader", () => {
  const plans = [2, 4, 6, 8].map((seed) => planOf(seed, { engine: "raft", nodes: true }));
  expect(plans.some(({ hidesLeader }) => hidesLeader)).toBe(true);
});

test("a plan for full nodes does not run without them", async () => {
  await expect(runPlan(planOf(1, { engine: "raft", nodes: true }))).rejects.toThrow("needs `program`");
});

sizedTests(SMALL);
