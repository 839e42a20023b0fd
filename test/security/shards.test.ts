import { expect, test } from "vitest";

import { StoreRoutes } from "../../server/shards/store-routes.js";
import { ShardKind } from "../../shards/internal.js";
import { Groups } from "../../shards/mover/groups.js";
import { socketsOf } from "../../sim/internal.js";
import { folderAt, shardedStory } from "../harness/sim/sharded-nodes.js";

const DENIED = { code: "NOT_PERMITTED" };

test(
  "only operators can change the shard map, or freeze, export, install or drop a shard",
  shardedStory(async (nodes) => {
    const owner = await nodes.startStore();
    const secret = (await owner.users.set("web", { read: [""], write: [""] }))!;
    const web = nodes.connect([1], { secret });
    const north = await nodes.start([4]);
    await expect(web.shards.leave("west")).rejects.toMatchObject(DENIED);
    await expect(web.shards.move(0, "east")).rejects.toMatchObject(DENIED);
    await expect(web.shards.join("north", north, { dryRun: true })).rejects.toMatchObject(DENIED);
    await expect(web.shards.controller().whilePaused(async () => {})).rejects.toMatchObject(DENIED);
    await expect(nodes.connect([2], { secret }).shards.init()).rejects.toMatchObject(DENIED);

    const { store, placements } = await web.shards.controller().state();
    const { runtime, cluster } = nodes.machines;
    const link = { runtime, sockets: socketsOf(cluster.client(99)), clusterId: "kvraft", secret };
    const routes = new StoreRoutes({ link, servers: () => [] });
    const groups = new Groups({ runtime, endsOf: (group) => routes.open(group).ends() });
    const west = placements[0]!.owner!;
    const member = [store.id, "west"] as const;
    for (const command of [
      [ShardKind.enroll, member, 4, ""],
      [ShardKind.freeze, member, 0, 2],
      [ShardKind.install, member, 3, 2, 1, "x", 0, new Uint8Array(1), true],
      [ShardKind.install, member, 3, 2, 1, "x", 0, new Uint8Array(1), true, 0, true],
      [ShardKind.activate, member, 0, 2],
      [ShardKind.resume, member, 0, 2],
      [ShardKind.drop, member, 0, 2],
    ] as const)
      await expect(groups.submit(west, command, {})).rejects.toMatchObject(DENIED);
    await expect(groups.query(west, [ShardKind.export, 0, 2, 0, 100], {})).rejects.toMatchObject(DENIED);
    await expect(groups.query(west, [ShardKind.claim, 0, 2, 100], {})).rejects.toMatchObject(DENIED);
    expect(nodes.log).toContain("3: denied: manage shards");

    // An operator needs no right to keys, and no account at the cluster that joins.
    const ada = nodes.connect([1], { secret: (await owner.users.set("ada", { role: "operator" }))! });
    await ada.shards.join("north", north);
    expect((await web.shards.status({ sampleMs: 0 })).groups.map(({ error }) => error)).toEqual([null, null, null]);
  }),
);

test(
  "permissions for prefixes and leases hold in every shard, also after a move",
  shardedStory(async (nodes) => {
    const owner = await nodes.startStore();
    const folder = await folderAt(owner, "west");
    const clerkOf = async (name: string) => {
      const own = [`${folder}/${name}/`];
      return nodes.connect([1], { secret: (await owner.users.set(name, { read: own, write: own }))! }).clerk;
    };
    const ann = await clerkOf("ann");
    const bob = await clerkOf("bob");
    const lease = await ann.lease({ folder, ttlMs: 60_000 });
    const key = `${folder}/ann/k`;
    await ann.put(key, "v", { lease });
    for (const group of ["west", "east"]) {
      await owner.shards.move((await owner.shards.where(key)).shard, group);
      await expect(bob.get(key)).rejects.toMatchObject(DENIED);
      await expect(bob.put(key, "x")).rejects.toMatchObject(DENIED);
      await expect(bob.list(`${folder}/`)).rejects.toMatchObject(DENIED);
      await expect(bob.scan("")[Symbol.asyncIterator]().next()).rejects.toMatchObject(DENIED);
      await expect(bob.watch(`${folder}/ann/`)[Symbol.asyncIterator]().next()).rejects.toMatchObject(DENIED);
      await expect(bob.put(`${folder}/bob/k`, "x", { lease })).rejects.toMatchObject(DENIED);
      await ann.put(`${key}/${group}`, "v", { lease });
    }
    expect(await ann.get(key)).toBe("v");
  }),
);
