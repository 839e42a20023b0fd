import { describe, expect, test } from "vitest";

import type { ShardProgress } from "../../../server/index.js";
import { folderAt, folderIn, shardedStory, SHARDS } from "../../harness/sharded-nodes.js";

const ALL = Array.from({ length: SHARDS }, (_, shard) => shard);
const failure = (code: string, message: RegExp) => ({ code, message: expect.stringMatching(message) });

describe("a sharded store of whole nodes", () => {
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
      for (const shard of ALL) await early.put(`${folderIn(shard)}/k`, `v${shard}`);

      const seen: ShardProgress[] = [];
      const { moves } = await client.shards.join("west", west!, { onProgress: (each) => seen.push(each) });
      expect(moves).toMatchObject([0, 1].map((shard) => ({ shard, from: "east", to: "west", keys: 1 })));
      expect(seen.at(-1)).toEqual({ done: 2, total: 2, moving: [], problems: [] });
      await client.shards.join("home", home!);
      await client.shards.leave("east");
      await client.shards.move(0, "home");
      expect(await client.shards.where(`${folderIn(0)}/k`)).toMatchObject({ shard: 0, owner: { name: "home" } });

      for (const clerk of [early, nodes.connect([1]).clerk, nodes.machines.node(1).clerk])
        for (const shard of ALL) expect(await clerk.get(`${folderIn(shard)}/k`)).toBe(`v${shard}`);
      for (const clerk of [nodes.connect([3]).clerk, nodes.machines.node(3).clerk])
        await expect(clerk.get("a")).rejects.toMatchObject(failure("SHARDED", new RegExp(`"west".*${home![0]}`)));
      expect(nodes.log).toContain("1: shard 0 now belongs to group west");
      await client.close();
      for (const id of [1, 2, 3]) await nodes.machines.node(id).close();
    }),
  );
});
