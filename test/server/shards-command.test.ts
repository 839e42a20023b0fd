import { describe, expect, test } from "vitest";

import type { ShardsStatus, ShardStatus } from "../../server/index.js";
import { Exit } from "../../tools/cli/outside.js";
import { describeShards } from "../../tools/cli/shards/status.js";
import { startCluster } from "./shards-command.shared.js";

describe("kvraft shards", () => {
  test("refuses a wrong command line, and a store that is not sharded or not empty", async () => {
    const { ok, fails } = await startCluster();
    await fails("shards jion", Exit.usage, "did you mean join?");
    await fails("shards join east", Exit.usage, "write kvraft shards join NAME HOST:PORT,...");
    await fails("shards move x east", Exit.usage, "SHARD");
    await fails("shards where k --dry-run", Exit.usage, "--dry-run belongs to shards join, leave, move");
    await fails("shards", Exit.refused, "[NOT_SHARDED]");
    await ok("put k v");
    await fails("shards init", Exit.refused, "[GROUP_IN_USE]");
  });

  test("shows hot shards, blocked moves and groups that are down within 80 columns", () => {
    const figures = { keys: 1_200_000, bytes: 300 << 20, writesPerSecond: 15_000, readsPerSecond: 120_000 };
    const unknown = { keys: null, bytes: null, writesPerSecond: null, readsPerSecond: null };
    const servers = ["10.0.1.1:7001", "10.0.1.2:7001", "10.0.1.3:7001"];
    const shard: ShardStatus = {
      ...figures,
      shard: 0,
      owner: "east",
      epoch: 1,
      to: null,
      target: null,
      problem: null,
      isHot: false,
    };
    const status: ShardsStatus = {
      number: 3,
      current: 2,
      isPaused: false,
      groups: [
        { ...figures, name: "east", servers, shards: [0, 1], isLeaving: true, error: null },
        { ...unknown, name: "west", servers, shards: [], isLeaving: false, error: "no reply" },
      ],
      shards: [
        { ...shard, isHot: true, to: "west", target: "west" },
        { ...shard, shard: 1, target: "west", problem: "group west is silent" },
      ],
    };
    const text = describeShards(status, { columns: 80 });
    expect(text.split("\n").filter(({ length }) => length > 80)).toEqual([]);
    expect(text).toMatch(/^east +leaving +2 +1,200,000 +300.0 MiB +15,000 +120,000$/m);
    expect(describeShards(status, { columns: 90 })).toMatch(/^west +down .* 10.0.1.1:7001 \+2$/m);
    expect(text).toMatch(/^0 +east .* hot, moving to west$/m);
    for (const note of ["at least 2,400,000 keys", "group west is down: no reply", "shard 1 cannot move: group west"])
      expect(text).toContain(note);
  });
});
