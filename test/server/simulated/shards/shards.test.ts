// @module-tag slow

import { describe, expect, test } from "vitest";

import { read, write } from "../../../../server/node/identity/identity-file.js";
import type { ShardProgress } from "../../../../server/index.js";
import { ALL_SHARDS, failure, folderAt, folderIn, shardedStory, SHARDS } from "../../../harness/sim/sharded-nodes.js";

describe("a sharded store of whole nodes", () => {
  test(
    "the status and the metrics show sizes, rates and the hot shard",
    shardedStory(async (nodes) => {
      const client = await nodes.startStore();
      const key = `${folderIn(0)}/k`;
      const status = client.shards.status({ sampleMs: 200 });
      await nodes.sleep(50);
      for (let i = 0; i < 10; i++) await Promise.all([client.clerk.put(key, "v"), client.clerk.get(key)]);
      const { groups, shards } = await status;
      const figures = { keys: 1, writesPerSecond: 50, readsPerSecond: 50 };
      expect(shards).toMatchObject(
        ALL_SHARDS.map((shard) => (shard === 0 ? { ...figures, isHot: true } : { isHot: false })),
      );
      expect(groups[1]).toMatchObject({ name: "west", shards: [0, 1], ...figures });

      const map = nodes.machines.node(1);
      const west = nodes.machines.node(3);
      expect(map.status().groups["kv"]?.sharding).toMatchObject({ name: null, hasMap: true, shards: [] });
      expect(west.status().groups["kv"]?.sharding).toMatchObject({ name: "west", shards: [{ keys: 1 }, { keys: 0 }] });
      expect((await west.metrics()).split("\n")).toEqual(
        expect.arrayContaining(['kvraft_shards{group="kv"} 2', 'kvraft_shard_keys{group="kv",shard="0"} 1']),
      );
      await nodes.start([4]);
      expect(nodes.machines.node(4).status().groups["kv"]).not.toHaveProperty("sharding");
      expect(await nodes.machines.node(4).metrics()).not.toMatch(/^kvraft_.*shard/m);
    }),
  );

  test(
    "the restore of one group ends only the locks in its shards",
    shardedStory(async (nodes) => {
      const client = await nodes.startStore();
      const east = await folderAt(client, "east");
      const west = await folderAt(client, "west");
      const options = { ttlMs: 60_000 };
      const kept = await client.clerk.lock(`${east}/a`, options);
      const lost = await client.clerk.lock(`${west}/a`, options);
      // The same data under a new instance id is all that a client can see of a restore.
      nodes.machines.crash(3);
      const disk = nodes.machines.machine(3).disk.mount();
      const identity = await read("/data/node-3", disk);
      await write("/data/node-3", { ...identity, format: 2, instanceId: "1-restored" } as never, disk);
      await nodes.start([3]);
      await nodes.machines.until(() => lost.signal.aborted);
      expect(kept.signal.aborted).toBe(false);
      await client.clerk.put(`${west}/k`, "v");
    }),
  );

  test(
    "a dry run changes nothing, and a repeated change stores nothing",
    shardedStory(async (nodes) => {
      const client = await nodes.startStore();
      const { shards } = client;
      const north = await nodes.start([4]);
      const before = await shards.controller().query();
      expect((await shards.join("north", north, { dryRun: true })).moves).toHaveLength(1);
      expect((await shards.leave("west", { dryRun: true })).moves).toHaveLength(2);
      expect((await shards.move(0, "east", { dryRun: true })).moves).toMatchObject([{ from: "west", to: "east" }]);
      await nodes.connect([4]).clerk.put("still", "plain");
      expect(await shards.join("west", nodes.addresses([3]))).toEqual({ config: before, moves: [] });
      expect(await shards.move(0, "west")).toEqual({ config: before, moves: [] });
      const { config } = await shards.leave("west");
      expect(await shards.leave("west")).toEqual({ config, moves: [] });
      await expect(shards.leave("wset")).rejects.toMatchObject(failure("INVALID_ARGUMENT", /no group "wset"/));
      await expect(shards.leave("east")).rejects.toMatchObject(failure("INVALID_ARGUMENT", /the last one/));
      await expect(shards.move(SHARDS, "east")).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
      expect((await shards.join("west", nodes.addresses([3]))).moves).toHaveLength(2);
    }),
  );

  test(
    "join says why a group is unfit, and stores nothing",
    shardedStory(async (nodes) => {
      const { shards } = await nodes.startStore();
      const before = await shards.controller().query();
      await Promise.all([nodes.start([4]), nodes.start([6])]);
      await nodes.start([7], { clusterId: "other" });
      await nodes.connect([4]).clerk.put("a", "1");
      await nodes.connect([6]).shards.init();
      const other = { clusterId: "other" };
      for (const [name, id, options, code, message] of [
        ["x", 4, {}, "GROUP_IN_USE", /keys or leases of its own/],
        ["x", 4, { group: "nope" }, "INVALID_ARGUMENT", /no key\/value group "nope"; it has kv$/],
        ["x", 6, {}, "GROUP_IN_USE", /another sharded store/],
        ["x", 7, {}, "REFUSED", /group x at s6:7000 refuses.*"other".*clusterId/],
        ["x", 8, {}, "UNAVAILABLE", /group x at s7:7000 does not reply/],
        ["x", 2, {}, "INVALID_ARGUMENT", /already a server of group "east"/],
        ["east", 7, other, "GROUP_IN_USE", /belongs to the group with shard/],
      ] as const) {
        await expect(shards.join(name, nodes.addresses([id]), options)).rejects.toMatchObject(failure(code, message));
      }
      await expect(shards.join("x", "s7")).rejects.toMatchObject(failure("INVALID_ARGUMENT", /^servers\[0\]/));
      await expect(nodes.connect([4]).shards.init()).rejects.toMatchObject({ code: "GROUP_IN_USE" });
      expect(await shards.controller().query()).toEqual(before);

      const client = nodes.connect([1]);
      await shards.join("x", nodes.addresses([7]), other);
      await client.clerk.put(`${await folderAt(client, "x")}/k`, "v");
      expect(nodes.machines.node(7).status().groups["kv"]?.store?.keys).toBe(1);
    }),
  );

  test(
    "old and new clients reach a group whose machines have all been replaced",
    shardedStory(async (nodes) => {
      const client = await nodes.startStore();
      const key = `${await folderAt(client, "west")}/k`;
      await client.clerk.put(key, "v");
      const { members } = nodes.connect([3]);
      await nodes.machines.join(4, {}, [3]);
      await members.add(nodes.machines.addressOf(4));
      await members.remove(3);
      await nodes.machines.node(3).close();
      await nodes.sleep(1000);
      expect((await client.shards.where(key)).owner?.servers).toEqual(nodes.addresses([4]));
      for (const { clerk } of [client, nodes.connect([1])]) expect(await clerk.get(key)).toBe("v");
    }),
  );

  test(
    "clients and the map's nodes route by themselves, through joins, moves and leaves",
    shardedStory(async (nodes) => {
      const [home, east, west] = await Promise.all([1, 2, 3].map((id) => nodes.start([id])));
      const client = nodes.connect([1]);
      const early = client.makeClerk();
      expect(await early.get("a")).toBe("");
      expect(await client.shards.isSharded()).toBe(false);
      await expect(client.shards.status()).rejects.toMatchObject({ code: "NOT_SHARDED" });
      await client.shards.init({ count: SHARDS });
      await expect(client.shards.init()).rejects.toMatchObject({ code: "ALREADY_SHARDED" });
      await client.shards.join("east", east!);
      for (const shard of ALL_SHARDS) await early.put(`${folderIn(shard)}/k`, `v${shard}`);

      const seen: ShardProgress[] = [];
      const { moves } = await client.shards.join("west", west!, { onProgress: (each) => seen.push(each) });
      expect(moves).toMatchObject([0, 1].map((shard) => ({ shard, from: "east", to: "west", keys: 1 })));
      expect(seen.at(-1)).toEqual({ done: 2, total: 2, moving: [], problems: [] });
      await client.shards.join("home", home!);
      await client.shards.leave("east");
      await client.shards.move(0, "home");
      expect(await client.shards.where(`${folderIn(0)}/k`)).toMatchObject({ shard: 0, owner: { name: "home" } });

      for (const clerk of [early, nodes.connect([1]).clerk, nodes.machines.node(1).clerk]) {
        for (const shard of ALL_SHARDS) expect(await clerk.get(`${folderIn(shard)}/k`)).toBe(`v${shard}`);
      }
      for (const clerk of [nodes.connect([3]).clerk, nodes.machines.node(3).clerk]) {
        await expect(clerk.get("a")).rejects.toMatchObject(failure("SHARDED", new RegExp(`"west".*${home![0]}`)));
      }
      expect(nodes.log).toContain("1: shard 0 now belongs to group west");
      await client.close();
      for (const id of [1, 2, 3]) await nodes.machines.node(id).close();
    }),
  );
});
