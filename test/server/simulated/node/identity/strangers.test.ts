// @module-tag slow

// Nodes and clients that meet another node at an address that they know.

import { expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { Joining } from "../../../../../server/node/joining/joining.js";
import { Peers } from "../../../../../server/node/peers/peers.js";
import { SystemState } from "../../../../../server/system-group/system-state.js";
import { testVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";
import { copyToMachines } from "../../../../harness/sim/restores.js";

const story = (tell: (pool: Pool) => Promise<void>) => () =>
  withNodes((net) => tell(new Pool(net)), { nodes: 0, spares: 5 });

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

test.each([
  ["all nodes", [1, 2, 3]],
  ["only one node", [1]],
])("a client is told to restart if its cluster was wiped, and begins anew on %s", (_, ids) =>
  story(async (pool) => {
    await pool.found(1, 2, 3);
    const { clerk } = pool.connect(1, 2, 3);
    await clerk.put("k", "v");
    for (const id of [1, 2, 3]) pool.net.crash(id);
    await Promise.all(ids.map((id) => pool.net.start(id, { nodes: pool.nodes(...ids), dataDir: "/other" })));
    await pool.sleep(5000);
    await expect(clerk.get("k", LIMIT)).rejects.toThrow("restart this client");
  })(),
);

/** Keeps new clusters from learning their identity. */
const hideIdentity = () => vi.spyOn(SystemState.prototype, "clusterIdentity", "get").mockReturnValue(null);

test(
  "a client keeps its cluster if the only node that it knows gets the identity during a restart",
  story(async (pool) => {
    using hidden = hideIdentity();
    await Promise.all([1, 3].map((id) => pool.net.start(id, { nodes: pool.nodes(1, 3) })));
    const { clerk, members } = pool.connect(1);
    await clerk.put("k", "v");
    await members.remove(3);
    await pool.net.start(2, { join: true, nodes: pool.nodes(2, 1) });
    await members.replace(1, pool.net.addressOf(2));
    for (const id of [1, 2]) pool.net.crash(id);
    const links = pool.net.cluster.clientLinks(0, 1);
    for (const link of links) link.cut();
    hidden.mockRestore();
    await pool.net.start(2, { nodes: pool.nodes(2) });
    await pool.named(2);
    // A handshake that began before the node had its identity must time out first.
    await pool.sleep(6000);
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

/**
 * Replaces founder 1 while founder 2 is down. Returns a function that starts a founder of a new cluster on machine 1 or
 * 4.
 */
async function reuseFoundersMachine(pool: Pool) {
  await pool.found(1, 2, 3);
  pool.net.crash(2);
  await pool.join(5, 3);
  await pool.connect(3).members.replace(1, pool.net.addressOf(5));
  for (const id of [1, 3, 5]) pool.net.crash(id);
  const nodes = [pool.net.addressOf(1), { ...pool.net.addressOf(4), id: 2 }];
  return (machine: number) => pool.net.start(machine, { myid: machine === 1 ? 1 : 2, nodes, dataDir: "/new" });
}

test(
  "a founder that returns does not exit on the word of a cluster without an identity at a former founder's address",
  story(async (pool) => {
    const { meet } = Joining.prototype;
    using asked = vi.spyOn(Joining.prototype, "meet").mockImplementation(function (id, incarnation, replace) {
      return meet.call(this, id, incarnation, replace);
    });
    const startNew = await reuseFoundersMachine(pool);
    using _hidden = hideIdentity();
    const founders = await Promise.all([1, 4].map(startNew));
    await pool.net.until(() => founders.every((node) => node.leaderOf("kv") !== null));
    asked.mockClear();
    await pool.net.start(2, { nodes: pool.nodes(1, 2, 3) });
    await pool.sleep(2000);
    expect(asked).toHaveBeenCalled();
    expect(pool.net.failures).toEqual([]);
  }),
);

test(
  "a founder that returns does not take the place of a new cluster's founder with its id",
  story(async (pool) => {
    const startNew = await reuseFoundersMachine(pool);
    await startNew(1);
    await pool.net.start(2, { nodes: pool.nodes(1, 2, 3) });
    await pool.sleep(1000);
    await startNew(4);
    await pool.sleep(3000);
    expect(pool.net.failures).toEqual([]);
    expect(await pool.named(1, 4)).not.toBe(pool.identityOf(2));
  }),
);

test(
  "a client waits for a new member at its first address, although another cluster has its last one",
  story(async (pool) => {
    await pool.found(1);
    const { clerk } = pool.connect(1);
    await clerk.put("k", "v");
    const replace = async (old: number, next: number, id: number): Promise<void> => {
      const node = { ...pool.net.addressOf(next), id };
      const nodes = [node, { ...pool.net.addressOf(old), id: id - 1 }];
      await pool.net.start(next, { join: true, myid: id, nodes, dataDir: `/as-${id}` });
      await pool.connect(old).members.replace(id - 1, node);
      pool.net.crash(old);
    };
    await replace(1, 2, 2);
    const links = pool.net.cluster.clientLinks(0, 0);
    for (const link of links) link.cut();
    await replace(2, 1, 3);
    await pool.net.start(2, { nodes: pool.nodes(2), dataDir: "/other" });
    const reading = clerk.get("k", LIMIT).catch((error) => error);
    await pool.sleep(5000);
    for (const link of links) link.heal();
    expect(await reading).toBe("v");
  }),
);

test(
  "a client waits for a new member at an address whose last connection has only gone silent",
  story(async (pool) => {
    await pool.found(1, 2);
    const { clerk } = pool.connect(1, 2);
    await clerk.put("k", "v");
    const backup = await pool.backup(1);
    pool.net.crash(1, true);
    pool.net.crash(2);
    await pool.restore(backup, [2]);
    await clerk.get("k");
    const node = { ...pool.net.addressOf(1), id: 3 };
    await pool.net.start(1, { join: true, myid: 3, nodes: [node, pool.net.addressOf(2)], dataDir: "/as-3" });
    await pool.connect(2).members.replace(2, node);
    pool.net.crash(2);
    await pool.net.start(2, { nodes: pool.nodes(2), dataDir: "/other" });
    expect(await clerk.get("k", LIMIT)).toBe("v");
  }),
);

test(
  "a waiting node can be added only to the cluster that it was told to join",
  story(async (pool) => {
    const [told, other] = await Promise.all([pool.found(1), pool.found(2)]);
    await pool.join(3, 1);
    await pool.sleep(1000);
    await expect(pool.connect(2).members.add(pool.net.addressOf(3))).rejects.toThrow(
      `was told to join cluster ${told}, and this is cluster ${other}`,
    );
    await pool.connect(1).members.add(pool.net.addressOf(3));
    expect(await pool.named(3)).toBe(told);
  }),
);

test(
  "a clone of a member's disk does not get its place while the member answers",
  story(async (pool) => {
    await pool.found(1);
    await pool.join(2, 1);
    const { members } = pool.connect(1);
    await members.add(pool.net.addressOf(2));
    const { generation } = await members.list();
    pool.net.crash(2);
    await copyToMachines(pool.net, pool.net.machine(2).disk.mount(), [{ id: 3, directory: "/data/node-2" }]);
    await pool.join(2, 1);
    await pool.net.leader();
    await pool.net.join(3, { myid: 2 }, [1]);
    await pool.sleep(5000);
    expect(await members.list()).toMatchObject({ generation, members: [{}, { address: pool.at(2), problem: null }] });
  }),
);

testVariants(ENGINE_NAMES)("idle followers take heartbeats as proof of membership, and ask no address (%s)", (engine) =>
  withNodes(
    async (net) => {
      await net.startAll();
      await net.runtime.clock.sleep(3000);
      using asked = vi.spyOn(Peers.prototype, "standingOf");
      await net.runtime.clock.sleep(3000);
      expect(asked).not.toHaveBeenCalled();
    },
    { nodes: 2, settings: { engine } },
  ),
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

test(
  "a restored cluster does not take a waiting node with a member's id for that member",
  story(async (pool) => {
    await pool.found(5);
    const backup = await pool.backup(5);
    await pool.net.start(4, { join: true, myid: 3, nodes: [{ ...pool.net.addressOf(4), id: 3 }, ...pool.nodes(1, 2)] });
    // Node 3 cannot announce its own address.
    for (const id of [1, 2]) pool.cut(3, id);
    await pool.restore(backup, [1, 2, 3], {}, (id) => pool.nodes(id));
    await pool.sleep(3000);
    const { members } = await pool.connect(1).members.list();
    expect(members.map(({ address }) => address)).toEqual([1, 2, 3].map((id) => pool.at(id)));
  }),
);

test(
  "a member is followed to its new address, although a waiting node with its id has the old one",
  story(async (pool) => {
    await pool.found(1, 2);
    await pool.join(3, 1);
    const { members } = pool.connect(1);
    await members.add(pool.net.addressOf(3));
    pool.net.crash(3);
    await copyToMachines(pool.net, pool.net.machine(3).disk.mount(), [{ id: 4, directory: "/data/node-3" }]);
    await pool.net.start(3, { join: true, nodes: pool.nodes(3, 5), dataDir: "/other" });
    await pool.sleep(2000);
    await pool.net.join(4, { myid: 3 }, [1, 2]);
    await pool.sleep(5000);
    expect(await members.list()).toMatchObject({ members: [{}, {}, { address: pool.at(4), problem: null }] });
  }),
);
