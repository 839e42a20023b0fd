import { describe, expect, test } from "vitest";

import { read, write } from "../../../server/identity/identity-file.js";
import { ALL_SHARDS, folderAt, folderIn, shardedStory } from "../../harness/sim/sharded-nodes.js";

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
});
