import { expect, test } from "vitest";

import { replayCommand } from "../../../tools/cli/sweep/format.js";
import { ENGINE_NAMES } from "../../../tools/sweep/index.js";
import { checkPlanRun, planOf } from "../../../tools/sweep/runner/index.js";
import type { Size } from "../../harness/runner/size.js";

export function sizedTests(size: Size): void {
  test.each(ENGINE_NAMES)("full nodes of %s violate no invariant, and are deterministic", async (engine) => {
    for (const seed of size.seeds(8)) {
      const plan = planOf(seed, { engine, nodes: true });
      const { violation, operations } = await checkPlanRun(plan, { checkDeterminism: true });
      expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
      expect(operations).toBeGreaterThan(0);
    }
  });
}
