import { rmSync } from "node:fs";

import { afterAll, describe, expect, test } from "vitest";

import { generatePlan, FAULT_KINDS, runPlan } from "../../../tools/sweep/index.js";
import { folder, problemOf, written } from "./read-plan.shared.js";

afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe("plans that are accepted", () => {
  test("every generated plan, of either engine", () => {
    const drawn = new Set<string>();
    for (let seed = 1; seed <= 400; seed++) {
      const plan = generatePlan(seed, seed % 2 === 0 ? "raft" : "paxos");
      for (const { kind } of plan.faults) drawn.add(kind);
      expect(problemOf(written(plan)), `seed ${seed}`).toBeNull();
    }
    expect(drawn).toEqual(new Set(FAULT_KINDS));
  });

  test("unusual cluster sizes", async () => {
    for (const servers of [1, 2, 9]) {
      const core = { servers: Array.from({ length: servers }, (_, i) => i), others: [] };
      const plan = { ...generatePlan(1), servers, faults: [], core };
      expect(problemOf(written(plan))).toBeNull();
      expect((await runPlan(plan)).violation).toBeNull();
    }
  });
});
