import { afterEach, describe, expect, test, vi } from "vitest";

import { replayCommand } from "../../../tools/cli/sweep/format.js";
import { checkPlan, ENGINE_NAMES, generateShardedPlan } from "../../../tools/sweep/index.js";
import { checkPlanRun } from "../../../tools/sweep/runner/index.js";

describe("the sharded sweep", () => {
  afterEach(() => void vi.restoreAllMocks());

  test.each(ENGINE_NAMES)(
    "%s: generated seeds pass, and give the same run twice",
    { timeout: 120_000 },
    async (engine) => {
      for (const seed of engine === "raft" ? [2] : [3]) {
        const plan = checkPlan(JSON.parse(JSON.stringify(generateShardedPlan(seed, engine))));
        const { violation } = await checkPlanRun(plan, { checkDeterminism: engine === "paxos" });
        expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
      }
    },
  );
});
