// @module-tag slow

import { describe, expect } from "vitest";

import { replayCommand } from "../../../tools/cli/sweep/format.js";
import { ENGINE_NAMES, ENGINES, FAULT_KINDS, generatePlan, runPlan } from "../../../tools/sweep/index.js";
import { FIXED_SEED, seedsOf } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";

describe("sweep seeds", () => {
  testVariants(ENGINE_NAMES)("%s: the first few violate no invariant", async (engine) => {
    for (const seed of seedsOf(3)) {
      const plan = generatePlan(seed, engine);
      expect((await runPlan(plan)).violation, `replay: ${replayCommand(plan)}`).toBeNull();
    }
  });

  testVariants(ENGINE_NAMES)(
    "%s: no seed violates an invariant, and all kinds of faults and most rare states occur",
    async (engine) => {
      const reached = new Set<string>();
      for (const seed of seedsOf(120, FIXED_SEED)) {
        const plan = generatePlan(seed, engine);
        const { violation, coverage } = await runPlan(plan);
        expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
        for (const mark of Object.keys(coverage)) reached.add(mark);
      }
      for (const kind of FAULT_KINDS) {
        if (kind !== "hook") expect(reached).toContain(`fault.${kind}`);
      }
      const missing = Object.keys(ENGINES[engine].marks).filter((mark) => !reached.has(mark));
      expect(missing.length, `never reached: ${missing.join(", ")}`).toBeLessThanOrEqual(5);
    },
  );
});
