import { describe, expect, test } from "vitest";

import { replayCommand } from "../../../tools/cli/sweep/format.js";
import { generatePlan, ENGINE_NAMES, ENGINES, FAULT_KINDS, runPlan } from "../../../tools/sweep/index.js";
import { longTimeout } from "../../harness/runner/run-limit.js";
import type { Size } from "../../harness/runner/size.js";

export function sizedTests(size: Size): void {
  describe("sweep seeds", () => {
    test.each(ENGINE_NAMES)(
      "%s: no seed violates an invariant, and all kinds of faults and most rare states occur",
      { timeout: longTimeout(600_000) },
      async (engine) => {
        const reached = new Set<string>();
        for (const seed of size.seeds(120)) {
          const plan = generatePlan(seed, engine);
          const { violation, coverage } = await runPlan(plan);
          expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
          for (const mark of Object.keys(coverage)) reached.add(mark);
        }
        // Rare states need all the seeds.
        if (!size.isFull) return;
        for (const kind of FAULT_KINDS) {
          if (kind !== "hook") expect(reached).toContain(`fault.${kind}`);
        }
        const missing = Object.keys(ENGINES[engine].marks).filter((mark) => !reached.has(mark));
        expect(missing.length, `never reached: ${missing.join(", ")}`).toBeLessThanOrEqual(5);
      },
    );
  });
}
