// @module-tag slow

import { readFileSync } from "node:fs";

import { expect } from "vitest";

import { checkPlan, ENGINE_NAMES, runPlan } from "../../../tools/sweep/index.js";
import { nodeProgram } from "../../../tools/sweep/nodes/index.js";
import { seedsOf } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";

/** Its links and disks are so fast that the warm-up can finish between two polls of the hidden leader's cuts. */
const PLAN = new URL("regressions/nodes-paxos-steady-load-begins-beside-hidden-leader.json", import.meta.url);

testVariants(ENGINE_NAMES)("the steady load of %s does not measure the cut to a hidden leader", async (engine) => {
  const stored = JSON.parse(readFileSync(PLAN, "utf8"));
  const short = { chaosMs: 2000, steadyLoad: { everyMs: 100, rounds: 4 } };
  for (const seed of seedsOf(8)) {
    const { violation } = await runPlan(checkPlan({ ...stored, ...short, engine, seed }), { program: nodeProgram });
    expect(violation, `seed ${seed}`).toBeNull();
  }
});
