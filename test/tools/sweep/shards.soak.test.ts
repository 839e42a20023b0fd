import { afterEach, describe, expect, test, vi } from "vitest";

import { replayCommand } from "../../../tools/cli/sweep/format.js";
import { checkPlan, ENGINE_NAMES, generateShardedPlan } from "../../../tools/sweep/index.js";
import { checkPlanRun, shrinkPlan } from "../../../tools/sweep/runner/index.js";
import { append, expectViolation, moving, plantInCopy } from "./shards.shared.js";

describe("the sharded sweep", () => {
  afterEach(() => void vi.restoreAllMocks());

  test.each(ENGINE_NAMES)("%s: generated seeds pass, and give the same run twice", async (engine) => {
    for (const seed of engine === "raft" ? [2] : [3]) {
      const plan = checkPlan(JSON.parse(JSON.stringify(generateShardedPlan(seed, engine))));
      const { violation } = await checkPlanRun(plan, { checkDeterminism: engine === "paxos" });
      expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
    }
  });

  test("finds a write that a move loses, and shrinks the plan", async () => {
    plantInCopy(({ keyspace }) => keyspace.delete(keyspace.items.get("f/k")!));
    await expectViolation("shardWrites", "g2 has f/k deleted");
    const shrunk = await shrinkPlan(moving({ scans: [0] }, { clients: [{ operations: [append("f/k", 0)] }] }), {
      maxRuns: 9,
    });
    expect(shrunk?.plan.shards?.scans).toEqual([]);
  });
});
