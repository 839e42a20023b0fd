// @module-tag slow

import { expect, onTestFinished, test } from "vitest";

import { connect, countKeys, type KvClient, type KvNode, type NodeOptions } from "../../server/index.js";
import { StoreRoutes } from "../../server/client/store-routes.js";
import { setUser } from "../../server/system-group/users.js";
import { ShardKind } from "../../shards/internal.js";
import { Groups } from "../../shards/mover/groups.js";
import { socketsOf } from "../../sim/internal.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { folderAt, shardedStory } from "../harness/sim/sharded-nodes.js";
import { Authority } from "../transport/certificates.js";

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
    ] as const) {
      await expect(groups.submit(west, command, {})).rejects.toMatchObject(DENIED);
    }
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
      for (const prefix of ["", `${folder}/ann/`]) await expect(countKeys(bob, prefix)).rejects.toMatchObject(DENIED);
      expect(await countKeys(ann, `${folder}/ann/`)).toBe(group === "west" ? 1 : 2);
      await expect(bob.scan("")[Symbol.asyncIterator]().next()).rejects.toMatchObject(DENIED);
      await expect(bob.watch(`${folder}/ann/`)[Symbol.asyncIterator]().next()).rejects.toMatchObject(DENIED);
      await expect(bob.put(`${folder}/bob/k`, "x", { lease })).rejects.toMatchObject(DENIED);
      await ann.put(`${key}/${group}`, "v", { lease });
    }
    expect(await ann.get(key)).toBe("v");
  }),
);

const namesAt = async (client: KvClient) => (await client.users.list()).map(({ name }) => name);

test(
  "a change of a user reaches every cluster of the store, or names those that it missed",
  shardedStory(async (nodes) => {
    const owner = await nodes.startStore();
    await owner.shards.join("home", nodes.addresses([1]));
    const home = owner;
    const east = nodes.connect([2]);
    const west = nodes.connect([3]);
    const keys = await Promise.all(["home", "east", "west"].map(async (name) => `${await folderAt(owner, name)}/k`));
    const old = (await owner.users.set("ada", { role: "operator", write: [""] }))!;
    const secret = (await nodes.connect([1], { secret: old }).users.set("ada", { newSecret: true }))!;
    for (const key of keys) await nodes.connect([1], { secret }).clerk.put(key, "v");
    await expect(nodes.connect([3], { secret: old }).ready()).rejects.toMatchObject({ code: "REFUSED" });

    nodes.machines.crash(3);
    const missed = { message: expect.stringMatching(/has not reached group west at s2:7000.*repeat it/) };
    await expect(owner.users.set("web")).rejects.toMatchObject(missed);
    await expect(owner.users.remove("ada")).rejects.toMatchObject(missed);
    for (const client of [home, east]) expect(await namesAt(client)).toEqual(["default"]);
    await nodes.start([3]);
    expect(await owner.users.set("web")).toMatch(/^web:/);
    await owner.users.remove("ada");
    for (const client of [home, east, west]) expect(await namesAt(client)).toEqual(["default", "web"]);
    await expect(owner.users.remove("ada")).rejects.toMatchObject({ code: "NO_SUCH_USER" });
  }),
);

test(
  "a joining cluster gets the store's users, and cannot bring its own",
  shardedStory(async (nodes) => {
    const owner = await nodes.startStore();
    const secret = (await owner.users.set("web", { write: [""] }))!;
    await owner.users.remove("default");
    const servers = await nodes.start([4]);
    const north = nodes.connect([4]);
    await north.users.set("eve", { role: "operator" });
    const refusal = { code: "GROUP_IN_USE", message: expect.stringContaining('user "eve"') };
    await expect(owner.shards.join("north", servers)).rejects.toMatchObject(refusal);
    await north.users.remove("eve");
    await owner.shards.join("north", servers, { dryRun: true });
    expect(await namesAt(north)).toEqual(["default"]);
    await owner.shards.join("north", servers);
    expect(await north.users.list()).toEqual(await owner.users.list());
    await nodes.connect([1], { secret }).clerk.put(`${await folderAt(owner, "north")}/k`, "v");
  }),
);

test("certificates of one authority work in all clusters of a store", async () => {
  const authority = new Authority("the store's");
  const tlsOf = (name: string, by = authority) => by.issue(name);
  const start = async (options: Partial<NodeOptions>) => (await TestNodes.start(1, options)).node(1);
  const addressOf = ({ address }: KvNode) => `${address.host}:${address.port}`;
  const home = await start({ tls: tlsOf("1") });
  const east = await start({ tls: tlsOf("1"), clusterId: "east" });
  const foreign = await start({ tls: tlsOf("1", new Authority("another")) });
  const as = (name: string): KvClient => {
    const client = connect(addressOf(home), { tls: tlsOf(name), runtime: stallFreeRuntime() });
    onTestFinished(() => client.close());
    return client;
  };
  const owner = as("1");
  await owner.shards.init({ count: 2 });
  await owner.users.remove("default");
  await owner.users.set("web", { write: ["app/"] });
  await expect(owner.shards.join("foreign", addressOf(foreign))).rejects.toThrow(/group foreign at .*certificate/s);
  await owner.shards.join("east", addressOf(east), { clusterId: "east" });
  const { clerk } = as("web");
  await clerk.put("app/k", "v");
  await expect(clerk.put("other/k", "v")).rejects.toMatchObject(DENIED);
  expect(await home.clerk.get("app/k")).toBe("v");

  await expect(as("web").shards.leave("east", { abandon: true })).rejects.toMatchObject(DENIED);
  await owner.shards.join("home", addressOf(home));
  await east.close({ timeoutMs: 0 });
  expect((await owner.shards.leave("east", { abandon: true })).abandoned!.lost).toMatchObject([{ to: "home" }]);
  await clerk.put("app/k", "new");
});

test(
  "adding a user names a cluster of the store that has reached its limit of users",
  shardedStory(async (nodes) => {
    const owner = await nodes.startStore();
    nodes.machines.crash(3);
    const west = await nodes.machines.start(3, { nodes: [nodes.machines.addressOf(3)] });
    const user = { role: "client", read: [], write: [], verifier: null } as const;
    await Promise.all(Array.from({ length: 9999 }, (_, i) => west.changeUsers(setUser({ ...user, name: `u${i}` }))));

    await expect(owner.users.set("web")).rejects.toThrow(
      /not reached group west .*limit of 10000 users.*remove a user/,
    );
  }),
);
