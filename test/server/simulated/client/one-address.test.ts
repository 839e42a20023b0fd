// @module-tag slow

import { expect, test } from "vitest";

import { Server } from "../../../../labrpc/index.js";
import { connect, startNode } from "../../../../server/index.js";
import { groupServices } from "../../../../server/protocol/group-routes.js";
import { makeMembersService, type Membership } from "../../../../server/protocol/members.js";
import { socketsOf } from "../../../../sim/internal.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { connectTo, listen } from "../../../../transport/index.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { after, clientsOf, connectThrough } from "../../../harness/sim/one-address.js";
import { Pool } from "../../../harness/sim/pool.js";

function story(tell: (cluster: NodeCluster, leader: number) => Promise<void>): () => Promise<void> {
  return () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      await cluster.node(1).clerk.put("k", "a");
      await tell(cluster, (await cluster.leader()).id);
    });
}

const direct = <T>(address: T): T => address;
const SOON = { timeoutMs: 500 };

test(
  "a client that knows one follower learns the members, and calls the leader directly",
  story(async (cluster, leader) => {
    const client = connectThrough(cluster, { pick: () => after(leader), advertised: direct });
    expect(await client.clerk.get("k", SOON)).toBe("a");
    expect(client.nodes).toEqual([1, 2, 3]);
    expect(clientsOf(cluster, leader)).toBe(1);
    cluster.crash(after(leader));
    await client.clerk.put("k", "b", SOON);
  }),
);

test.each([
  ["a tunnel", (leader: number) => () => after(leader)],
  ["a load balancer", (leader: number) => () => (leader = after(leader))],
])("everything works through %s while the advertised addresses are black holes", (_, picker) =>
  story(async (cluster, leader) => {
    const client = connectThrough(cluster, { pick: picker(leader) });
    const { clerk } = client;
    expect(await clerk.get("k", SOON)).toBe("a");
    const watch = clerk.watch("w/", { from: (await clerk.list("")).revision + 1 })[Symbol.asyncIterator]();
    const lock = await clerk.lock("l", { ttlMs: 5000 });
    const waiter = client.makeClerk().lock("l");
    const large = "x".repeat(40_000);
    for (let i = 0; i < 3; i++) {
      await clerk.put(`w/${i}`, large);
      expect((await watch.next()).value?.changes).toHaveLength(1);
      await client.transferLeadership();
    }
    await cluster.runtime.clock.sleep(6000);
    expect(lock.signal.aborted).toBe(false);
    await lock.release();
    expect((await waiter).token).toBeGreaterThan(lock.token);
    expect((await client.status()).map(({ status }) => status?.id)).toEqual([1, 2, 3]);
    expect((await client.snapshot(leader)).id).toBe(leader);
    await client.users.set("web");
    expect((await client.users.list()).map(({ name }) => name)).toContain("web");
  })(),
);

test(
  "the error names an address that stays silent",
  story(async (cluster) => {
    for (const link of cluster.cluster.clientLinks(0, 0)) link.cut();
    const ready = cluster.connect({ nodes: cluster.addresses.slice(0, 1) }).ready(SOON);
    await expect(ready).rejects.toThrow(/:7000 has not answered yet/);
  }),
);

test(
  "the error names the client's only address once that is down",
  story(async (cluster, leader) => {
    const client = connectThrough(cluster, { pick: () => after(leader) });
    await client.clerk.put("k", "b");
    await cluster.runtime.clock.sleep(1000);
    cluster.crash(after(leader));
    await expect(client.clerk.get("k", { timeoutMs: 10_000 })).rejects.toThrow(
      /no node can forward the call \(\S+:\d+: /,
    );
  }),
);

test(
  "forwarded writes are applied once, although the leader and the forwarding node crash",
  story(async (cluster, leader) => {
    let front = leader;
    const { clerk } = connectThrough(cluster, { pick: () => (front = after(front)) });
    let expected = "a";
    for (const victim of [() => front, () => leader, () => front]) {
      const id = victim();
      const appends = Array.from({ length: 5 }, (_, i) => clerk.append("k", `${id}${i}`));
      expected += [0, 1, 2, 3, 4].map((i) => `${id}${i}`).join("");
      // The crash comes after the write is in the leader's log, and before its reply.
      const { lastIndex } = cluster.node(leader).status().groups["kv"]!;
      while (cluster.node(leader).status().groups["kv"]!.lastIndex === lastIndex) {
        await cluster.runtime.clock.sleep(0.1);
      }
      cluster.crash(id);
      await Promise.all(appends);
      await cluster.start(id);
      leader = (await cluster.leader()).id;
    }
    expect(await clerk.get("k")).toBe(expected);
  }),
);

test(
  "a client reconnects to its load balancer if its node is cut off from the others",
  story(async (cluster, leader) => {
    let front = leader;
    const { clerk } = connectThrough(cluster, { pick: () => (front = after(front)) });
    await clerk.put("k", "b");
    cluster.isolate(front);
    await clerk.put("k", "c", { timeoutMs: 10_000 });
  }),
);

test(
  "a client that loses its link to the leader is forwarded, and then returns to direct calls",
  story(async (cluster, leader) => {
    const { clock } = cluster.runtime;
    const { clerk } = cluster.connect();
    await clerk.put("k", "b");
    const links = cluster.cluster.clientLinks(0, leader - 1);
    for (const link of links) link.cut();
    await clerk.put("k", "c", { timeoutMs: 4000 });
    for (const link of links) link.heal();
    for (let i = 0; i < 16; i++) await Promise.all([clerk.get("k"), clock.sleep(1000)]);
    expect(clientsOf(cluster, leader)).toBe(1);
  }),
);

test(
  "advertised addresses that lead to another cluster with the same names and secret get no calls",
  story(async (cluster, leader) => {
    const host = cluster.cluster.client(50);
    const nodes = cluster.ids.map((id) => ({ id, host: host.name, port: 7000 + id }));
    const common = { nodes, secret: cluster.secret, runtime: cluster.runtime, sockets: socketsOf(host) };
    const others = await Promise.all(
      nodes.map(({ id }) => startNode({ ...common, myid: id, enableDataPersistence: false })),
    );
    await others[0]!.clerk.put("k", "foreign");
    const advertised = (to: { host: string }) =>
      nodes[cluster.addresses.findIndex(({ host: own }) => own === to.host)]!;
    const client = connectThrough(cluster, { pick: () => after(leader), advertised });
    await client.clerk.append("k", "b", SOON);
    await cluster.until(() => others.every((node) => node.status().clients === 1));
    cluster.crash(leader);
    await client.clerk.append("k", "c");
    expect(await client.clerk.get("k")).toBe("abc");
    expect(await others[0]!.clerk.get("k")).toBe("foreign");
  }),
);

test(
  "a client follows added, moved and removed members, and ignores an older list",
  story(async (cluster, leader) => {
    // This node serves only the member list, so that the test can change it.
    const host = cluster.cluster.client(50);
    const member = (id: number, port = 7000) => ({ ...cluster.addresses[id - 1]!, port, bootId: bootIds.get(id)! });
    const bootIds = new Map<number, string>();
    const common = { runtime: cluster.runtime, sockets: socketsOf(host), clusterId: "kvraft", secret: cluster.secret };
    for (const { id, ...address } of cluster.addresses) {
      const end = connectTo({ ...common, ...address, as: "client" });
      await end.ready();
      bootIds.set(id, end.bootId);
      await end.close();
    }
    let membership: Membership = { generation: 1, members: [member(after(leader))] };
    const own = { identity: await new Pool(cluster).named(1, 2, 3), instanceId: null, hasLeader: true };
    const server = new Server(makeMembersService({ membership: () => ({ ...membership, cluster: own }) }));
    const groups = new Map([["node", { servers: { peer: server, client: server } }]]);
    const forwarding = { bootId: "lister", peerOf: () => undefined };
    await listen({
      ...common,
      host: host.name,
      port: 7000,
      nodeId: "9",
      forwarding,
      server: groupServices(groups, "client"),
    });
    const client = connect(`${host.name}:7000`, {
      secret: cluster.secret,
      runtime: cluster.runtime,
      sockets: socketsOf(cluster.cluster.client(51)),
    });
    const read = client.clerk.get("k");
    await expect(client.clerk.get("k", SOON)).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(client.nodes).toEqual([after(leader)]);

    // The real nodes answer with generation 0, which is older.
    membership = { generation: 2, members: [member(after(leader)), member(leader, 1)] };
    expect(await read).toBe("a");
    membership = { generation: 3, members: [member(leader)] };
    cluster.crash(after(leader));
    expect(await client.clerk.get("k")).toBe("a");
    expect(client.nodes).toEqual([leader]);
  }),
);
