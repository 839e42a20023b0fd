// @module-tag slow

// Clients and nodes that act before they have learned of a change in their cluster.

import { expect, test, vi } from "vitest";

import { Identity } from "../../../../../server/node/identity/identity.js";
import { Peers } from "../../../../../server/node/peers/peers.js";
import { reportsOfIntended, type Report } from "../../../../../server/node/joining/reports.js";
import { Followers } from "../../../../../server/protocol/followers.js";
import { setUser } from "../../../../../server/system-group/users.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

const story = (tell: (pool: Pool) => Promise<void>) => () =>
  withNodes((net) => tell(new Pool(net)), { nodes: 0, spares: 4 });

const LIMIT = { timeoutMs: 20_000 };

test(
  "a client waits for a listed member that it has never reached, although another cluster has its only seed",
  story(async (pool) => {
    await pool.found(1);
    const { clerk } = pool.connect(1);
    await clerk.put("k", "v");
    const links = pool.net.cluster.clientLinks(0, 1);
    for (const link of links) link.cut();
    await pool.join(2, 1);
    await pool.connect(1).members.add(pool.net.addressOf(2));
    pool.net.crash(1);
    await pool.net.start(1, { nodes: pool.nodes(1), dataDir: "/other" });
    const reading = clerk.get("k", LIMIT).catch((error) => error);
    await pool.sleep(5000);
    pool.net.crash(1);
    await pool.net.start(1, { nodes: pool.nodes(1) });
    expect(await reading).toBe("v");
  }),
);

test(
  "a node catches up before it refuses a change of a user for the cluster's version",
  story(async (pool) => {
    await pool.found(1, 2);
    await pool.connect(1).users.set("ada", { read: [""] });
    const [ada] = (await pool.net.node(1).userTable()).users;
    pool.net.crash(2);
    pool.cut(1, 2);
    const node = await pool.net.start(2, { nodes: pool.nodes(1, 2) });
    expect(node.groupOf("users").service.versions.cluster).toBe(1);
    const changing = node.changeUsers(setUser({ ...ada!, name: "bob" }));
    pool.heal(1, 2);
    await changing;
    expect((await node.userTable()).users.map(({ name }) => name)).toContain("bob");
  }),
);

test(
  "a removal waits for the reconnecting clients of a follower that does not know yet that it is leaving",
  story(async (pool) => {
    await pool.found(1, 2, 3);
    const leader = (await pool.net.leader()).id;
    const systemLeader = (await pool.net.leader("users")).id;
    const leaving = [1, 2, 3].find((id) => id !== leader && id !== systemLeader)!;
    const isMember = (): boolean => kvOf(pool.net, leader).members.members.some(({ id }) => id === leaving);
    using mayReconnect = vi.spyOn(Followers.prototype, "mayReconnect", "get").mockReturnValue(true);
    pool.net.node(leaving).groupOf("users").raft.kill();
    await pool.connect(leader).members.remove(leaving, { wait: false });
    await pool.sleep(3000);
    expect(isMember()).toBe(true);
    mayReconnect.mockReturnValue(false);
    await pool.sleep(3000);
    expect(isMember()).toBe(false);
  }),
);

test(
  "a replaced founder asks again if the peer that knows its successor goes silent between two calls",
  story(async (pool) => {
    await pool.found(1, 2, 3);
    pool.net.crash(3);
    const successor = { ...pool.net.addressOf(4), id: 3 };
    await pool.net.start(4, { join: true, myid: 3, nodes: [successor, pool.net.addressOf(1)] });
    await pool.connect(1).members.replace(3, successor);
    using standingOf = vi.spyOn(Peers.prototype, "standingOf").mockResolvedValue("it does not answer");
    const old = await pool.net.start(3, { nodes: pool.nodes(1, 2, 3) });
    await pool.sleep(1000);
    standingOf.mockRestore();
    await pool.sleep(5000);
    expect(pool.net.failures).toEqual([]);
    expect(old.status().isRemoved).toBe(true);
  }),
);

test(
  "a wiped founder is replaced although only the leader has recorded its new directory",
  story(async (pool) => {
    const nodes = pool.nodes(1, 2, 3);
    await pool.found(1, 2, 3);
    using unanswered = vi.spyOn(Peers.prototype, "standingOf").mockResolvedValue("it does not answer");
    // Release 0.13.0 asked its peers to overwrite their records, and may have been stopped before all had done so.
    const { callAt } = Peers.prototype;
    const { incarnationOf, meet } = Identity.prototype;
    const overwritten = new Map<string, string>();
    using onlyLeader = vi.spyOn(Peers.prototype, "callAt").mockImplementation(async function (node, method, args) {
      const reply = await callAt.call(this, node, method, args);
      const meetsLeader = method.endsWith(".Meet") && pool.net.node(node.id).groupOf("users").raft.getState().isLeader;
      if (!meetsLeader || reply === null || args[0] !== 3) return reply;
      overwritten.set(reply.incarnation, args[1]);
      return callAt.call(this, node, method, args);
    });
    using _records = vi.spyOn(Identity.prototype, "incarnationOf").mockImplementation(function (id) {
      return (id === 3 && overwritten.get(this.incarnation)) || incarnationOf.call(this, id);
    });
    using _meetings = vi.spyOn(Identity.prototype, "meet").mockImplementation(async function (id, incarnation) {
      return { ...(await meet.call(this, id, incarnation)), incarnation: this.incarnationOf(id) };
    });
    pool.net.crash(3);
    const wiped = await pool.net.start(3, { nodes, dataDir: "/new", replaceLostData: true });
    await pool.sleep(10_000);
    expect([wiped.status().isAdmitted, overwritten.size]).toEqual([false, 1]);
    unanswered.mockRestore();
    onlyLeader.mockRestore();
    await pool.sleep(5000);
    expect(wiped.status()).toMatchObject({ isAdmitted: true, memberState: "member" });
  }),
);

test(
  "a wiped founder whose first polls time out returns by a change of members",
  story(async (pool) => {
    await pool.found(1, 2, 3);
    using unanswered = vi.spyOn(Peers.prototype, "standingOf").mockResolvedValue("it does not answer");
    pool.net.crash(3);
    const wiped = await pool.net.start(3, { nodes: pool.nodes(1, 2, 3), dataDir: "/new", replaceLostData: true });
    await pool.sleep(10_000);
    expect(wiped.status().memberState).toBe("replacing");
    unanswered.mockRestore();
    await pool.sleep(5000);
    expect(wiped.status()).toMatchObject({ memberState: "member", desired: { generation: 1 } });
  }),
);

test(
  "a replacement in a group without shards waits until the map has the new address",
  story(async (pool) => {
    await Promise.all([1, 2, 3].map((id) => pool.found(id)));
    const { shards } = pool.connect(1);
    await shards.init({ count: 1 });
    await shards.join("east", [pool.at(2)]);
    await shards.join("west", [pool.at(3)]);
    await pool.sleep(1000);
    pool.net.crash(1);
    await pool.join(4, 3);
    const replacing = pool.connect(3).members.replace(3, pool.net.addressOf(4));
    const retiring = replacing.then(() => pool.net.crash(3));
    await pool.sleep(5000);
    await pool.found(1);
    await retiring;
    await shards.move(0, "west", LIMIT);
    expect((await shards.where("k")).owner.servers).toContain(pool.at(4));
  }),
);

test("a founder whose peers are silent believes another cluster only if that calls it at its own address", () => {
  const nodeAt = (id: number, host: string) => ({ id, host, port: 7000 });
  const address = nodeAt(1, "reused");
  const config = { address, nodes: [address, nodeAt(2, "silent")] };
  const isBelieved = (callsAt: string | null): boolean => {
    const report = { node: nodeAt(3, "caller"), clusterIdentity: "former", callsAt } as Report;
    return reportsOfIntended([report], config, null).includes(report);
  };
  expect([null, "elsewhere:7000", "reused:7000"].map(isBelieved)).toEqual([false, false, true]);
});

test(
  "a client waits for a new member at an address whose connection has been silent since before the change",
  story(async (pool) => {
    await pool.found(1, 2);
    const { clerk } = pool.net.connect({ nodes: [pool.at(1), pool.at(2)], limits: { idleMs: 120_000 } });
    await clerk.put("k", "v");
    await pool.sleep(1000);
    const links = pool.net.cluster.clientLinks(0, 0);
    for (const link of links) link.cut();
    await pool.sleep(3000);
    const { members } = pool.connect(2);
    await members.remove(1);
    pool.net.crash(1, true);
    const node = { ...pool.net.addressOf(1), id: 3 };
    await pool.net.start(1, { join: true, myid: 3, nodes: [node, pool.net.addressOf(2)], dataDir: "/as-3" });
    await members.add(node);
    // A new connection makes the client ask for the members.
    pool.net.crash(2);
    await pool.net.start(2, { nodes: pool.nodes(1, 2) });
    await pool.sleep(3000);
    pool.net.crash(2);
    await pool.net.start(2, { nodes: pool.nodes(2), dataDir: "/other" });
    await expect(clerk.get("k", { timeoutMs: 5000 })).rejects.toMatchObject({ code: "TIMEOUT" });
  }),
);
