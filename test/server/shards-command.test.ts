import { describe, expect, test } from "vitest";

import type { ShardsStatus, ShardStatus } from "../../server/index.js";
import { Exit } from "../../tools/cli/outside.js";
import { describeShards } from "../../tools/cli/shards/status.js";
import { startCluster, startStore } from "./shards-command.shared.js";

describe("kvraft shards", () => {
  test("the other commands work within a folder, and list scans across folders", async () => {
    const { ok, fails, west } = await startStore();
    await ok(`shards join west ${west.address}`);
    for (const key of ["d/1", "a/1", "c/1", "b/1", "a/2"]) await ok(`put ${key} v`);
    expect(await ok("list --keys-only")).toBe("a/1\na/2\nb/1\nc/1\nd/1\n");
    expect(JSON.parse(await ok("list --limit 4 --json"))).toMatchObject({ revision: null, more: true });
    expect(JSON.parse(await ok("list --limit 5 --json"))).toMatchObject({ entries: { length: 5 }, more: false });
    expect(JSON.parse(await ok("list a/ --json")).revision).toBeGreaterThan(0);
    await ok(["txn", "if value a/1 = v", "then put a/3 w"]);
    await fails(["txn", "put a/1 x", "put b/1 x"], Exit.usage, "txn: the store is sharded by folder");
    await fails("watch", Exit.usage, "[CROSS_FOLDER]");
    await fails("del a --prefix", Exit.usage, "[CROSS_FOLDER]");
    expect(await ok("del a/ --prefix")).toBe("deleted 3 keys\n");
    await fails("lock b/nightly", Exit.no, "is not held");
    expect(await ok("status")).toContain('"kvraft shards" shows the whole store');
    expect(await west.ok("status")).toContain("group west of a sharded store");
  });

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
