// @module-tag slow

import { expect, test, vi } from "vitest";

import type { KvClient } from "../../../../../server/index.js";
import { GroupConnection } from "../../../../../server/client/group-connection.js";
import { Pool } from "../../../../harness/sim/pool.js";
import { collect } from "../../../../harness/sim/restores.js";
import { restoreStory } from "../../../../harness/sim/sharded-backups.js";
import { folderAt, SHARDS, type ShardedNodes } from "../../../../harness/sim/sharded-nodes.js";

async function recorded(client: KvClient): Promise<Record<string, string>> {
  return Object.fromEntries((await client.shards.controller().state()).identities ?? []);
}

/** Keeps the map from learning the identities of its groups, as in a store that was sharded before clusters had any. */
const hideIdentities = () => vi.spyOn(GroupConnection.prototype, "fetchIdentity").mockResolvedValue(undefined);

const identityOf = ({ machines }: ShardedNodes, id: number) => machines.node(id).status().clusterIdentity;

test(
  "the map records the identity of a joining group outside of the configuration, and replaces that of a namesake",
  restoreStory(async (nodes) => {
    const client = await nodes.startStore();
    const first = identityOf(nodes, 3);
    expect(await recorded(client)).toEqual({ east: identityOf(nodes, 2), west: first });
    expect((await client.shards.controller().query()).groups.map(Object.keys)).toEqual([
      ["name", "servers"],
      ["name", "servers"],
    ]);
    const idle = nodes.connect([1]);
    const key = await folderAt(client, "west");
    await idle.clerk.put(key, "kept");
    await client.shards.leave("west");
    await nodes.stop(3);
    await client.shards.join("west", await nodes.start([3], { dataDir: "/second" }));
    expect(identityOf(nodes, 3)).not.toBe(first);
    expect((await recorded(client)).west).toBe(identityOf(nodes, 3));
    expect(await idle.clerk.get(key, { timeoutMs: 3000 })).toBe("kept");
  }),
);

test(
  "a group that has joined without an identity gets its record later",
  restoreStory(async (nodes) => {
    using hidden = hideIdentities();
    const [, east] = await Promise.all([1, 2].map((id) => nodes.start([id])));
    const client = nodes.connect([1]);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", east!);
    await client.clerk.put("key", "kept");
    expect(await recorded(client)).toEqual({});
    hidden.mockRestore();
    await nodes.sleep(8000);
    expect(await recorded(client)).toEqual({ east: identityOf(nodes, 2) });
    expect(await client.clerk.get("key")).toBe("kept");
  }),
);

test(
  "the address keeper waits for its write of a group's identity with syncs of 3 s",
  restoreStory(async (nodes) => {
    using hidden = hideIdentities();
    const [, east] = await Promise.all([nodes.start([1]), nodes.start([2])]);
    const client = nodes.connect([1]);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", east);
    expect(await recorded(client)).toEqual({});
    await nodes.stop(2);
    for (const id of [1, 2]) nodes.machines.machine(id).timing.extraSyncMs = 3000;
    hidden.mockRestore();
    await nodes.start([2]);
    await nodes.sleep(90_000);
    expect(await recorded(client)).toEqual({ east: identityOf(nodes, 2) });
    // A write that has timed out commits too, so only this message shows that the keeper has waited for it.
    expect(nodes.log).toContain("1: the shard map has the identity of group east");
  }),
);

test(
  "strangers at most addresses of a group get no call, no user and no place in the map",
  restoreStory(async (nodes) => {
    await nodes.start([1]);
    const east = await nodes.start([2]);
    const client = nodes.connect([1]);
    await client.shards.init({ count: SHARDS });
    // The group is also given the addresses of two machines that are off. Another cluster then begins on them.
    await client.shards.join("east", [...nodes.addresses([3, 4]), ...east]);
    await client.clerk.put("key", "kept");
    await nodes.stop(2);
    await nodes.start([3, 4, 5]);
    await nodes.machines.leader("kv", [3, 4, 5]);
    await nodes.sleep(1000);
    const read = nodes.connect([1]).clerk.get("key");
    await expect(client.users.set("ada", {}, { timeoutMs: 1000 })).rejects.toThrow(/has not reached group east/);
    await nodes.sleep(6000);
    await nodes.start([2]);
    expect(await read).toBe("kept");
    expect(await nodes.connect([3]).users.list()).not.toContainEqual(expect.objectContaining({ name: "ada" }));
    expect((await client.shards.controller().query()).groups[0]!.servers).not.toContain(nodes.addresses([5])[0]);
  }),
);

test(
  "a trial and production believe nothing of each other's groups, and a real restore keeps the identities",
  restoreStory(async (nodes) => {
    const client = await nodes.startStore();
    const key = await folderAt(client, "west");
    await client.clerk.put(key, "saved");
    const before = await recorded(client);
    const backup = Buffer.concat(await collect(client.backup()));
    await client.clerk.put(key, "later");

    // The trial's group takes the machine of production's, which is down.
    await nodes.stop(3);
    const trial = await nodes.restore(backup, { map: [4], east: [5], west: [3] }, { trial: true });
    await trial.startAll();
    const tester = nodes.connect([4]);
    expect(await tester.clerk.get(key)).toBe("saved");
    expect(await recorded(tester)).toEqual({ east: identityOf(nodes, 5), west: identityOf(nodes, 3) });
    const expectBlind = async (blind: KvClient): Promise<void> => {
      await expect(blind.clerk.put(key, "lost", { timeoutMs: 2000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      expect((await blind.shards.status({ sampleMs: 0 })).groups[1]!.error).toMatch(/belongs to cluster/);
    };
    await expectBlind(nodes.connect([1]));
    await nodes.stop(3);
    await nodes.start([3]);
    await expectBlind(nodes.connect([4]));
    expect(await client.clerk.get(key)).toBe("later");

    await nodes.stop(1, 2, 3, 4, 5);
    await (await nodes.restore(backup, { map: [1], east: [3], west: [2] })).startAll();
    expect(await client.clerk.get(key, { timeoutMs: 10_000 })).toBe("saved");
    expect(await recorded(client)).toEqual(before);
  }),
);

test(
  "a group joins at an address that the map still lists for a group that has given the machine up",
  restoreStory(async (nodes) => {
    const [, east] = await Promise.all([nodes.start([1]), nodes.start([2, 3])]);
    const client = nodes.connect([1]);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", east);
    // A cluster that has just been founded can join without its identity, which the map then records later.
    while ((await recorded(client)).east === undefined) await nodes.sleep(100);
    await nodes.stop(2, 3);
    await client.shards.join("west", await nodes.start([3], { dataDir: "/second" }), { wait: false });
    expect((await client.shards.controller().query()).groups).toEqual([
      { name: "east", servers: nodes.addresses([2]) },
      { name: "west", servers: nodes.addresses([3]) },
    ]);
  }),
);

test(
  "a new client waits for a group without an identity while another cluster has its address",
  restoreStory(async (nodes) => {
    using _hidden = hideIdentities();
    const [, east] = await Promise.all([nodes.start([1]), nodes.start([2])]);
    const client = nodes.connect([1]);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", east);
    await client.clerk.put("key", "kept");
    await nodes.stop(2);
    await nodes.start([2], { dataDir: "/second", clusterId: "stranger" });
    const read = nodes.connect([1]).clerk.get("key").catch(String);
    await nodes.sleep(3000);
    await nodes.stop(2);
    await nodes.start([2]);
    expect(await read).toBe("kept");
  }),
);

test(
  "two groups that have taken each other's addresses can repeat their joins",
  restoreStory(async (nodes) => {
    const client = await nodes.startStore();
    const keys = [await folderAt(client, "east"), await folderAt(client, "west")];
    for (const key of keys) await client.clerk.put(key, "kept");
    for (const { machine, node } of await new Pool(nodes.machines).rotate(2, 3)) {
      await nodes.start([machine], { myid: node.id, nodes: [node] });
    }
    await client.shards.join("east", nodes.addresses([3]));
    await client.shards.join("west", nodes.addresses([2]));
    for (const key of keys) expect(await client.clerk.get(key, { timeoutMs: 10_000 })).toBe("kept");
    await expect(client.shards.join("east", nodes.addresses([2]))).rejects.toMatchObject({ code: "GROUP_IN_USE" });
  }),
);

test(
  "a group with another cluster id takes over an address of a group that has no identity",
  restoreStory(async (nodes) => {
    using _hidden = hideIdentities();
    const [, east] = await Promise.all([nodes.start([1]), nodes.start([2, 3])]);
    const client = nodes.connect([1]);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", east);
    await nodes.stop(2, 3);
    const west = await nodes.start([3], { dataDir: "/second", clusterId: "west" });
    await client.shards.join("west", west, { clusterId: "west", wait: false });
    const { groups } = await client.shards.controller().query();
    expect(groups.map(({ servers }) => servers)).toEqual([nodes.addresses([2]), west]);
  }),
);
