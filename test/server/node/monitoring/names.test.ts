// @module-tag slow

import { expect, test } from "vitest";

import { connect } from "../../../../server/internal.js";
import { findingsOf } from "../../../../server/health/findings.js";
import { healthOf } from "../../../../server/health/health.js";
import { Internal } from "../../../../runtime/index.js";
import { NameServer, simulate, socketsOf } from "../../../../sim/internal.js";
import { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { LogBook } from "../../../transport/world.js";

const QUICK = { delayMs: 1 };
const SLOW = { delayMs: 5000 };
const DEAD = { delayMs: 10_000, code: "EAI_AGAIN" } as const;

/** Runs `body` before any node has started. Node 1 is named s0. */
function withNames(
  count: number,
  body: (nodes: NodeCluster, dns: NameServer, log: string[]) => Promise<void>,
): Promise<void> {
  return simulate({ seed: SEED, limitMs: 120_000 }, (runtime) => {
    const logger = new LogBook();
    const nodes = new NodeCluster(runtime, { nodes: count, settings: { logger } });
    return body(nodes, new NameServer(nodes.cluster.network), logger.lines);
  });
}

function findings({ running }: NodeCluster): string {
  const samples = running.map((node) => ({ id: node.id, address: "", status: node.status(), error: null }));
  return findingsOf(healthOf(samples))
    .map(({ text }) => text)
    .join("\n");
}

test("a simulated process runs two lookups at a time", () =>
  withNames(1, async ({ cluster, runtime }, dns) => {
    dns.outcomeOf = () => SLOW;
    const resolver = socketsOf(cluster.client(0))[Internal.resolver];
    const ends = ["a", "b", "c"].map(async (name) => resolver?.lookup(name).then(() => runtime.clock.now()));
    expect(await Promise.all(ends)).toEqual([5000, 5000, 10_000]);
  }));

test("nodes and clients connect although each lookup outlasts the handshake's timeout", () =>
  withNames(3, async (nodes, dns, log) => {
    dns.outcomeOf = () => SLOW;
    await nodes.startAll();
    const client = nodes.connect({ connectTimeoutMs: Infinity });
    await expect(client.ready({ timeoutMs: 2000 })).rejects.toThrow("the DNS lookup of s0 takes over 1000 ms");
    expect(findings(nodes)).toContain("node 1, 2: the DNS lookup of s2 takes over 1000 ms");
    await client.clerk.put("key", "value", { timeoutMs: 10_000 });
    expect(log).toContain("warn: no connection: cannot connect: the DNS lookup of s1 takes over 1000 ms");
    expect(findings(nodes)).not.toContain("DNS");
  }));

test("a slow first lookup does not count towards the default time to connect, but towards a given one", () =>
  withNames(1, async (nodes, dns) => {
    await nodes.startAll();
    dns.outcomeOf = () => ({ delayMs: 7000 });
    await Promise.all([
      nodes.connect().clerk.put("key", "value"),
      nodes.connect().ready(),
      expect(nodes.connect({ connectTimeoutMs: 5000 }).clerk.get("key")).rejects.toThrow("DNS lookup of s0"),
    ]);
  }));

test.each([
  { outcome: DEAD, afterMs: 10_000 },
  { outcome: { delayMs: 100_000 }, afterMs: 30_000 },
])("a client gives up on a name that does not resolve after $afterMs ms", ({ outcome, afterMs }) =>
  withNames(1, async (nodes, dns) => {
    dns.outcomeOf = () => outcome;
    await expect(nodes.connect().ready()).rejects.toThrow("DNS lookup of s0");
    expect(nodes.runtime.clock.now()).toBe(afterMs);
  }),
);

test("two dead names of five delay no node that has a new address, and are found when they return", () =>
  withNames(5, async (nodes, dns, log) => {
    dns.changesAddresses = true;
    await nodes.startAll();
    await nodes.node(2).clerk.put("key", "before");
    dns.outcomeOf = (name) => (["s3", "s4"].includes(name) ? DEAD : QUICK);
    for (const id of [4, 5]) nodes.crash(id);
    await nodes.runtime.clock.sleep(15_000);
    expect(findings(nodes)).toContain("node 1, 2, 3: the DNS lookup of s3 fails (EAI_AGAIN)");
    expect(log.join()).toContain("the DNS lookup of s3 fails (EAI_AGAIN), and so does its last known address");

    nodes.crash(1);
    await nodes.start(1);
    await nodes.node(2).clerk.put("key", "after", { timeoutMs: 4000 });

    dns.outcomeOf = () => QUICK;
    for (const id of [4, 5]) await nodes.start(id);
    await nodes.leader();
  }));

test("a client reconnects to the last good address while DNS is down, and close waits for no lookup", () =>
  withNames(1, async (nodes, dns) => {
    const { clock } = nodes.runtime;
    await nodes.startAll();
    const client = nodes.connect();
    await client.clerk.put("key", "before");
    dns.outcomeOf = () => DEAD;
    const downAtMs = clock.now();
    nodes.crash(1);
    await nodes.start(1);
    await client.clerk.put("key", "after");
    await client.close();
    expect(clock.now() - downAtMs).toBeLessThan(3000);
  }));

test("another cluster at a name's old address does not end a client's calls", () =>
  withNames(2, async (nodes, dns) => {
    const own = { nodes: [nodes.addressOf(1)] };
    await nodes.start(1, own);
    await nodes.start(2, { nodes: [nodes.addressOf(2)], clusterId: "other" });
    const { clerk } = nodes.connect(own);
    await clerk.put("key", "value");
    dns.outcomeOf = () => SLOW;
    dns.assign("s1", dns.addressOf("s0"));
    dns.assign("s0", "10.1.0.1");
    nodes.crash(1);
    await nodes.start(1, own);
    expect(await clerk.get("key")).toBe("value");
  }));

test("a new client writes to the cluster that its name leads to now, although the former one still runs", () =>
  withNames(2, async (nodes, dns) => {
    for (const id of [1, 2]) await nodes.start(id, { nodes: [nodes.addressOf(id)] });
    await nodes.until(() => nodes.running.every((node) => node.status().clusterIdentity !== null));
    const { runtime, secret } = nodes;
    const sockets = socketsOf(nodes.cluster.client(0));
    const putByName = async (value: string): Promise<void> => {
      const client = connect({ nodes: `store:${nodes.addressOf(1).port}`, secret, runtime, sockets });
      await client.clerk.put("key", value);
      await client.close();
    };
    dns.assign("store", dns.addressOf("s0"));
    await putByName("before");

    dns.assign("store", dns.addressOf("s1"));
    dns.outcomeOf = () => ({ delayMs: 80 });
    await putByName("after");
    expect(await Promise.all([1, 2].map((id) => nodes.node(id).clerk.get("key")))).toEqual(["before", "after"]);
  }));

test.each([
  ["fails at once", { ...DEAD, ...QUICK }],
  ["is silent", DEAD],
])("new clients of one process keep reaching their cluster while DNS %s", (_name, outcome) =>
  withNames(3, async (nodes, dns) => {
    await nodes.startAll();
    const { addresses, runtime, secret } = nodes;
    const sockets = socketsOf(nodes.cluster.client(0));
    const incrementAsNewClient = async (): Promise<number> => {
      const client = connect({ nodes: addresses, secret, runtime, sockets });
      const count = await client.clerk.increment("visits");
      await client.close();
      return count;
    };
    await incrementAsNewClient();

    dns.outcomeOf = () => outcome;
    for (let count = 2; count <= 8; count++) {
      expect(await incrementAsNewClient()).toBe(count);
      await runtime.clock.sleep(3000);
    }
  }),
);

test("a client looks a name up again after its old address has led to an empty node", () =>
  withNames(3, async (nodes, dns) => {
    const own = { nodes: [nodes.addressOf(1)] };
    await nodes.start(1, own);
    await nodes.until(() => nodes.node(1).status().clusterIdentity !== null);
    // Node 2 waits for node 3, so it has no identity for which the handshake could refuse it.
    await nodes.start(2, { nodes: [nodes.addressOf(2), nodes.addressOf(3)] });
    const { clerk } = nodes.connect({ nodes: `s0:${nodes.addressOf(1).port}` });
    await clerk.put("key", "value");

    dns.outcomeOf = () => ({ ...DEAD, ...QUICK });
    dns.assign("s1", dns.addressOf("s0"));
    dns.assign("s0", "10.1.0.1");
    nodes.crash(1);
    await nodes.start(1, own);
    await expect(clerk.get("key", { timeoutMs: 3000 })).rejects.toMatchObject({ code: "TIMEOUT" });

    dns.outcomeOf = () => QUICK;
    expect(await clerk.get("key", { timeoutMs: 10_000 })).toBe("value");
  }));

test("a client looks a name up again after its old address has led to a member that is cut off", () =>
  withNames(3, async (nodes, dns) => {
    await nodes.startAll();
    const { clerk } = nodes.connect({ nodes: nodes.addresses.map(({ host, port }) => `${host}:${port}`) });
    await clerk.put("key", "value");
    // Only node 1 can now serve the client.
    nodes.isolate(2);
    for (const link of nodes.cluster.clientLinks(0, 2)) link.cut();

    dns.outcomeOf = () => ({ ...DEAD, ...QUICK });
    dns.assign("s1", dns.addressOf("s0"));
    dns.assign("s0", "10.1.0.1");
    nodes.crash(1);
    await nodes.start(1);
    await nodes.runtime.clock.sleep(3000);

    dns.outcomeOf = () => QUICK;
    // The client must not rely on a series of failed calls, because its retries may be too far apart for that.
    await nodes.runtime.clock.sleep(30_000);
    expect(await clerk.get("key", { timeoutMs: 1500 })).toBe("value");
  }));

test.each([
  ["10.1.0.2", 1],
  ["127.0.0.2", 0],
])("a node whose name is loopback, with a peer at %s, gives %i warning", (peerAddress, count) =>
  withNames(2, async (nodes, dns, log) => {
    dns.assign("s0", "127.0.1.1");
    dns.assign("s1", peerAddress);
    await nodes.startAll();
    await nodes.leader();
    const warning = "node 1: its own name s0 resolves to the loopback address 127.0.1.1";
    for (const lines of [log, findings(nodes).split("\n")]) {
      expect(lines.filter((line) => line.includes(warning))).toHaveLength(count);
    }
  }),
);
