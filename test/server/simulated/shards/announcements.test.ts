// @module-tag slow

import { expect, test } from "vitest";

import type { KvClient } from "../../../../server/index.js";
import { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { cases, seedsOf } from "../../../harness/runner/depth.js";
import { Pool } from "../../../harness/sim/pool.js";
import { forSeeds, type Seeds } from "../../../harness/sim/seeds.js";

const SLOW_MS = 600;
/** The index of the client that `withStore` passes on. */
const FIRST_CLIENT = 0;

/** Runs a story with the shard map on machine 1, and one key in the group "east" on the machines `east`. */
function withStore(seeds: Seeds, east: number[], tell: (pool: Pool, client: KvClient) => Promise<void>) {
  return forSeeds(seeds, async (runtime) => {
    const pool = new Pool(new NodeCluster(runtime, { nodes: 0, spares: 7 }));
    await Promise.all([pool.found(1), east.includes(1) || pool.found(...east)]);
    const client = pool.connect(1);
    await client.shards.init({ count: 1 });
    await client.shards.join(
      "east",
      east.map((id) => pool.at(id)),
    );
    await client.clerk.put("key", "kept");
    await pool.sleep(runtime.random.int(0, 2000));
    await tell(pool, client);
  });
}

/** Replaces a node through a client of its own, and switches the old machine off the moment that the call returns. */
async function replace(pool: Pool, old: number, next: number, seed = old): Promise<void> {
  await pool.join(next, seed);
  const operator = pool.connect(seed);
  await operator.members.replace(old, pool.net.addressOf(next));
  pool.net.crash(old, true);
  await operator.close();
}

const read = (client: KvClient): Promise<string> => client.clerk.get("key", { timeoutMs: 20_000 });

const seeds = seedsOf(cases(3));

test("a group's only node is replaced twice while the map's link to it is slow", () =>
  withStore(seeds, [2], async (pool) => {
    for (const id of [2, 3, 4]) pool.net.cluster.link(id - 1, 0).distanceMs = SLOW_MS;
    for (const id of [2, 3]) await replace(pool, id, id + 1);
    expect(await read(pool.connect(1))).toBe("kept");
  }));

test("a replacement does not wait for a node that has left the system group, and so misses the map's acknowledgement", () =>
  withStore(seeds, [2, 3, 4], async (pool, client) => {
    const leaders = ["kv", "users"].map((group) => pool.net.node(2).status().groups[group].leader!);
    const old = [2, 3, 4].find((id) => !leaders.includes(id))!;
    await pool.join(5, leaders[0]);
    // The node stays connected to the other groups, but learns nothing of the system group any more.
    const { raft } = pool.net.node(old).groupOf("users");
    raft.kill();
    await pool.connect(leaders[0]).members.replace(old, pool.net.addressOf(5), { timeoutMs: 40_000 });
    expect(await read(client)).toBe("kept");
  }));

test("a replacement waits while the map has no leader, also across a restart, and says so", () =>
  withStore(seeds, [2], async (pool, client) => {
    pool.net.crash(1);
    pool.net.crash(2);
    await pool.sleep(1);
    await pool.found(2);
    await pool.join(3, 2);
    const { members } = pool.connect(2);
    await expect(members.replace(2, pool.net.addressOf(3), { timeoutMs: 12_000 })).rejects.toThrow(
      /node 3 waits until the shard map has its address/,
    );
    await pool.found(1);
    await members.replace(2, pool.net.addressOf(3));
    pool.net.crash(2, true);
    expect([await read(client), await read(pool.connect(1))]).toEqual(["kept", "kept"]);
  }));

test("a client with a slow link follows the map's only node through three replacements", () =>
  withStore(seeds, [1], async (pool, client) => {
    for (const id of [1, 2, 3, 4]) {
      pool.net.machine(id).host.linkTo(pool.net.cluster.client(FIRST_CLIENT)).distanceMs = SLOW_MS;
    }
    for (const id of [1, 2, 3]) await replace(pool, id, id + 1);
    // The client has only heard of this node, and a restart changes its boot id.
    pool.net.crash(4);
    await pool.sleep(1);
    await pool.join(4, 3);
    expect([await read(client), await read(pool.connect(4))]).toEqual(["kept", "kept"]);
  }));

test("a user's client that is about to reconnect learns of a moved node before the other one is removed", () =>
  forSeeds(seeds, async (runtime) => {
    const pool = new Pool(new NodeCluster(runtime, { nodes: 0, spares: 2 }));
    await pool.found(1, 2);
    const secret = await pool.connect(1).users.set("ada", { read: [""], write: [""] });
    const clients = Array.from({ length: 4 }, () => pool.net.connect({ nodes: [pool.at(1)], secret }));
    await Promise.all(clients.map(({ clerk }) => clerk.put("key", "kept")));
    for (const id of [1, 2]) pool.net.crash(id);
    await pool.sleep(3000);
    const nodes = [pool.net.addressOf(1), { ...pool.net.addressOf(2), port: 9002 }];
    await Promise.all([1, 2].map((id) => pool.net.start(id, { nodes })));
    await pool.net.leader("users", [1, 2]);
    await pool.connect(1).members.remove(1);
    pool.net.crash(1, true);
    expect(await Promise.all(clients.map(read))).toEqual(clients.map(() => "kept"));
  }));

test("the map follows a group without shards that is replaced right after its join", () =>
  withStore(seeds, [2], async (pool, client) => {
    await pool.found(3);
    await client.shards.join("west", [pool.at(3)]);
    await replace(pool, 3, 4);
    await client.shards.move(0, "west", { timeoutMs: 20_000 });
    expect(await read(client)).toBe("kept");
  }));

test("a replacement finishes although the leader takes its steps only every two seconds", () =>
  forSeeds(seeds.slice(0, 1), async (runtime) => {
    const pool = new Pool(new NodeCluster(runtime, { nodes: 0, spares: 2, settings: { electionTimeout: 20_000 } }));
    await pool.found(1);
    await pool.join(2, 1);
    const { members } = await pool.connect(1).members.replace(1, pool.net.addressOf(2), { timeoutMs: 60_000 });
    expect(members).toMatchObject([{ id: 2, role: "voter" }]);
  }));

test("a group that has left does not wait for the map once that has released it", () =>
  withStore(seeds.slice(0, 1), [2], async (pool, client) => {
    await client.shards.join("home", [pool.at(1)]);
    await client.shards.leave("east");
    await pool.join(3, 2);
    const { members } = await pool.connect(2).members.replace(2, pool.net.addressOf(3), { timeoutMs: 5000 });
    expect(members).toMatchObject([{ id: 3, role: "voter" }]);
  }));

test("a group that has left changes its members without the map", () =>
  withStore(seeds.slice(0, 1), [2], async (pool, client) => {
    await client.shards.join("home", [pool.at(1)]);
    await client.shards.leave("east");
    await pool.sleep(1000);
    pool.net.crash(1);
    await replace(pool, 2, 3);
    expect((await pool.connect(3).members.list()).members).toMatchObject([{ id: 3, role: "voter" }]);
  }));

test("a group takes a machine that a group without a majority still lists", () =>
  withStore(seeds.slice(0, 1), [2, 3], async (pool, client) => {
    await pool.found(4);
    await client.shards.join("west", [pool.at(4)]);
    await client.shards.move(0, "west");
    for (const id of [2, 3]) pool.net.crash(id);
    await pool.sleep(1);
    await pool.net.start(3, { join: true, nodes: pool.nodes(3, 4), dataDir: "/reused" });
    await pool.connect(4).members.replace(4, pool.net.addressOf(3), { timeoutMs: 20_000 });
    pool.net.crash(4, true);
    expect(await read(pool.connect(1))).toBe("kept");
  }));
