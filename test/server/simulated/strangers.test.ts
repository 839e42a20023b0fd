// Nodes and clients that meet another node at an address that they know.

import { expect, test } from "vitest";

import { withNodes } from "../../harness/sim/node-story.js";
import { Pool } from "../../harness/sim/pool.js";

const story = (tell: (pool: Pool) => Promise<void>) => () =>
  withNodes((net) => tell(new Pool(net)), { nodes: 0, spares: 4 });

const LIMIT = { timeoutMs: 20_000 };

test(
  "the only member of a cluster logs its new address",
  story(async (pool) => {
    await pool.found(1);
    await pool.join(2, 1);
    await pool.connect(1).members.replace(1, pool.net.addressOf(2));
    const moved = { ...pool.net.addressOf(2), port: 7100 };
    pool.net.crash(2);
    await pool.net.start(2, { nodes: [moved] });
    await pool.sleep(3000);
    expect(pool.net.node(2).status().groups["kv"]?.members?.members).toMatchObject([{ address: `${moved.host}:7100` }]);
  }),
);

test(
  "a client follows a restore that gives a learned address another id",
  story(async (pool) => {
    await pool.found(1, 2);
    const { clerk } = pool.connect(1);
    await clerk.put("k", "v");
    const backup = await pool.backup(1);
    for (const id of [1, 2]) pool.net.crash(id);
    await pool.restoreAs(backup, { ...pool.net.addressOf(2), id: 3 }, 2);
    expect(await clerk.get("k", LIMIT)).toBe("v");
  }),
);

test(
  "a user's client is told that an address has another cluster, not that its secret is wrong",
  story(async (pool) => {
    const identity = await pool.found(1);
    const secret = (await pool.connect(1).users.set("app", { read: [""] }))!;
    const client = pool.net.connect({ nodes: [pool.at(1)], secret });
    await client.clerk.get("k");
    pool.net.crash(1);
    await pool.net.start(1, { nodes: pool.nodes(1), dataDir: "/other" });
    await pool.sleep(3000);
    await expect(client.clerk.get("k", LIMIT)).rejects.toThrow(`the caller to cluster ${identity}`);
  }),
);

test(
  "a client keeps its cluster if the only node that it knows gets the identity during a restart",
  story(async (pool) => {
    const held = { maxClusterVersion: 2 };
    await pool.net.start(1, { nodes: pool.nodes(1), ...held });
    const { clerk, members } = pool.connect(1);
    await clerk.put("k", "v");
    await pool.net.start(2, { join: true, nodes: pool.nodes(2, 1), ...held });
    await members.replace(1, pool.net.addressOf(2));
    for (const id of [1, 2]) pool.net.crash(id);
    const links = pool.net.cluster.clientLinks(0, 1);
    for (const link of links) link.cut();
    await pool.net.start(2, { nodes: pool.nodes(2) });
    await pool.named(2);
    for (const link of links) link.heal();
    expect(await clerk.get("k", LIMIT)).toBe("v");
  }),
);

test(
  "a founder whose id another machine has taken over learns that it was removed",
  story(async (pool) => {
    await pool.found(1, 2, 3);
    pool.net.crash(3);
    const successor = { ...pool.net.addressOf(4), id: 3 };
    await pool.net.start(4, { join: true, myid: 3, nodes: [successor, pool.net.addressOf(1)] });
    await pool.connect(1).members.replace(3, successor);
    const old = await pool.net.start(3, { nodes: pool.nodes(1, 2, 3) });
    await pool.sleep(3000);
    expect(pool.net.failures).toEqual([]);
    expect(old.status().isRemoved).toBe(true);
  }),
);

test(
  "a user's new client waits for the election of the cluster that has most of its addresses",
  story(async (pool) => {
    await pool.found(1, 2);
    const operator = pool.connect(1);
    const secret = await operator.users.set("app", { read: [""] });
    await pool.restore(await pool.backup(1), [3], { trial: true });
    await operator.clerk.put("k", "only in the real cluster");
    await pool.sleep(1000);
    for (const id of [1, 2]) pool.net.crash(id);
    await Promise.all([1, 2].map((id) => pool.net.start(id, { nodes: pool.nodes(1, 2) })));
    const { clerk } = pool.net.connect({ nodes: [3, 1, 2].map((id) => pool.at(id)), secret });
    expect(await clerk.get("k", LIMIT)).toBe("only in the real cluster");
  }),
);

test(
  "a user's new client is served although most of its addresses have nodes that wait to be added",
  story(async (pool) => {
    await pool.found(1);
    const secret = await pool.connect(1).users.set("app", { read: [""] });
    for (const id of [2, 3]) await pool.join(id, 1);
    const { clerk } = pool.net.connect({ nodes: [1, 2, 3].map((id) => pool.at(id)), secret });
    expect(await clerk.get("k", { timeoutMs: 5000 })).toBe("");
  }),
);
