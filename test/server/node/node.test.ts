import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { type Clock, realRuntime, sleepOn } from "../../../runtime/index.js";
import { readConfigFile } from "../../../server/config/sources.js";
import { connect, type NodeOptions, startNode, type TlsConfig } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { addresses, scratch, TestNodes } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { Sum } from "../../harness/sim/sum.js";
import { Authority } from "../../transport/certificates.js";
import { blockingDisk } from "../blocking-disk.js";

describe("a node", () => {
  test("a single node keeps its writes across a restart", async () => {
    const options = {
      nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
      myid: 1,
      dataDir: scratch(),
      electionTimeout: 50,
    };
    {
      await using node = await startNode(options);
      await node.clerk.put("a", "1");
      await node.clerk.append("a", "2");
    }
    await using node = await startNode(options);
    expect(await node.clerk.get("a")).toBe("12");
    expect(node.status().groups["kv"]).toMatchObject({ role: "leader", leader: 1, failure: null });
  });

  test("leaves no timer behind, so that a process can exit once its nodes are closed", async () => {
    const real = realRuntime();
    const open = new Set<object>();
    const clock: Clock = {
      now: () => real.clock.now(),
      sleep: (ms, signal) => sleepOn(clock, ms, signal),
      setTimeout: (fn, ms) => {
        const timer = real.clock.setTimeout(() => {
          open.delete(timer);
          fn();
        }, ms);
        open.add(timer);
        return timer;
      },
      clearTimeout: (timer) => {
        open.delete(timer);
        real.clock.clearTimeout(timer);
      },
    };
    const [node] = await addresses(1);
    const started = await startNode({ nodes: [node!], myid: 1, dataDir: scratch(), runtime: { ...real, clock } });
    const { clerk } = started;
    await clerk.put("k", "v", { ttlMs: 60_000 });
    await clerk.lock("l");
    const seen = clerk.watch("x")[Symbol.asyncIterator]().next();
    const watched = seen.catch((error: { code: string }) => error.code);
    const repeated = clerk.every("job", 60_000, () => {});
    await clerk.get("k");
    await started.close();
    expect(await watched).toMatchObject({ done: true });
    await repeated.close();
    await expect.poll(() => open.size).toBe(0);
  });

  test("a client in another process", async () => {
    const nodes = await TestNodes.start(3, { disk: blockingDisk });
    await using client = connect({ nodes: nodes.addresses });
    expect(await client.clerk.putIf("k", "v", 0)).toEqual({ ok: true, version: 1 });
    expect(await client.clerk.read("k")).toEqual({ value: "v", version: 1 });
    const answers = await client.status();
    expect(answers.map(({ id, error }) => [id, error])).toEqual([
      [1, null],
      [2, null],
      [3, null],
    ]);
    const leader = await nodes.leader();
    const target = 1 + (leader.id % 3);
    expect(await client.transferLeadership(target)).toBe(target);
    const status = await client.snapshot(target);
    expect(status.groups["kv"]!.snapshotIndex).toBeGreaterThan(0);
  });

  test("any of three nodes serves, and closing the leader transfers leadership", { tags: "slow" }, async () => {
    // The successor's first election must not time out.
    const nodes = await TestNodes.start(3, { maxRaftState: 20_000, electionTimeout: 1000, disk: blockingDisk });
    await nodes.node(1).clerk.put("k", "v");
    for (const node of nodes.all) expect(await node.clerk.get("k")).toBe("v");
    const leader = await nodes.leader();
    const { term } = leader.status().groups["kv"]!;
    await nodes.stop(leader.id);
    const next = await nodes.leader();
    expect(next.id).not.toBe(leader.id);
    expect(next.status().groups["kv"]!.term).toBe(term + 1);
    expect(await next.clerk.get("k")).toBe("v");
    // Write more than the log that is retained for lagging followers, so that the returning node needs a snapshot.
    for (const key of ["a", "b", "c"]) await next.clerk.put(key, "x".repeat(4 << 20));
    await next.snapshot("kv");
    const again = await nodes.start(leader.id);
    await nodes.caughtUp(leader.id);
    expect(again.status().groups["kv"]!.snapshotBytes).toBeGreaterThan(4 << 20);
    expect(await again.clerk.get("k")).toBe("v");
  });
});

describe("events and warnings", () => {
  test("leader and snapshot events; a node without persistence warns of the risk", async () => {
    const lines: string[] = [];
    const note = (_details: object, message: string): void => void lines.push(message);
    const options = {
      nodes: [{ id: 7, host: "127.0.0.1", port: 0 }],
      myid: 7,
      electionTimeout: 50,
      enableDataPersistence: false,
    };
    await using node = await startNode({ ...options, logger: { debug: note, info: note, warn: note, error: note } });
    const leader = new Promise((resolve) => node.once("leader", resolve));
    const snapshot = new Promise((resolve) => node.once("snapshot", resolve));
    await node.clerk.put("k", "v");
    await node.snapshot("kv");
    expect(await leader).toEqual({ group: "kv", leader: 7, term: 1 });
    expect(await snapshot).toMatchObject({ group: "kv", isInstalled: false });
    expect(lines.join("\n")).toMatch(/enableDataPersistence is off.*can lose acknowledged writes/);
    expect(node.status()).toMatchObject({ persistent: false, groups: { kv: { disk: null } } });
  });

  test("a state machine that throws stops its group, and no other", async () => {
    class Broken extends Sum {
      override apply(): number {
        throw new Error("out of paper");
      }
    }
    const options = {
      nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
      myid: 1,
      electionTimeout: 50,
      dataDir: scratch(),
    };
    await using node = await startNode({ ...options, stateMachines: { broken: new Broken() } });
    const failure = new Promise((resolve) => node.once("error", (error, group) => resolve({ error, group })));
    while (node.leaderOf("broken") === null) await new Promise((resolve) => node.once("leader", resolve));
    await expect(node.rsm<number, number>("broken").submit(1)).rejects.toMatchObject({ code: "STATE_MACHINE" });
    expect(await failure).toMatchObject({ error: { code: "STATE_MACHINE" }, group: "broken" });
    await node.clerk.put("k", "v");
    expect(node.status().groups["broken"]!.failure).toMatch(/failed to apply/);
  });
});

test("a cluster with a secret refuses a client that does not know it", async () => {
  const secret = "sixteen bytes or more";
  const nodes = await TestNodes.start(3, { secret });
  await using client = connect({ nodes: nodes.addresses, secret });
  await client.clerk.put("k", "v");
  await using outsider = connect({ nodes: nodes.addresses, secret: "sixteen other bytes" });
  await expect(outsider.ready()).rejects.toMatchObject({ code: "REFUSED" });
});

describe("TLS", () => {
  test("certificates from files work with serve and with client commands", async () => {
    const authority = new Authority("the cluster's");
    const dataDir = scratch();
    const write = (name: string, ...names: [string, ...string[]]): Record<string, string> => {
      const { ca, cert, key } = authority.issue(...names);
      for (const [part, pem] of Object.entries({ ca, cert, key })) writeFileSync(join(dataDir, `${name}.${part}`), pem);
      return { caFile: `${name}.ca`, certFile: `${name}.cert`, keyFile: `${name}.key` };
    };
    const [address] = await addresses(1);
    const config = join(dataDir, "node.json");
    writeFileSync(
      config,
      JSON.stringify({ nodes: [address], myid: 1, tls: write("node", "1"), electionTimeout: 50, dataDir }),
    );
    await using _node = await startNode(readConfigFile(config) as unknown as NodeOptions);
    const client = join(dataDir, "client.json");
    writeFileSync(client, JSON.stringify({ nodes: [address], tls: write("client", "cli") }));
    expect(await kvraft(["put", "k", "v", "--config", client])).toMatchObject({ code: 0 });
    const files = ["--tls-ca-file", "client.ca", "--tls-cert-file", "client.cert", "--tls-key-file", "client.key"];
    const flags = files.map((text) => (text.startsWith("--") ? text : join(dataDir, text)));
    expect(await kvraft(["get", "k", "--nodes", `1=127.0.0.1:${address!.port}`, ...flags])).toMatchObject({
      out: "v\n",
    });
  });

  const tlsOf = (authority: Authority, ...names: [string, ...string[]]): TlsConfig => authority.issue(...names);

  test(
    "nodes and clients with certificates; unauthenticated peers and clients that pose as nodes are refused",
    { tags: "slow" },
    async () => {
      const authority = new Authority("the cluster's");
      const nodes = await TestNodes.prepare(3, { electionTimeout: 300 });
      await Promise.all([1, 2, 3].map((id) => nodes.start(id, { tls: tlsOf(authority, String(id)) })));
      await using client = connect({ nodes: nodes.addresses, tls: tlsOf(authority, "somebody") });
      await client.clerk.put("k", "v");
      for (const node of nodes.all) expect(await node.clerk.get("k")).toBe("v");

      const foreign = new Authority("another one");
      await using outsider = connect({ nodes: nodes.addresses, tls: tlsOf(foreign, "somebody") });
      await expect(outsider.ready({ timeoutMs: 60_000 })).rejects.toMatchObject({ code: "REFUSED" });
      await using plain = connect({ nodes: nodes.addresses, runtime: stallFreeRuntime() });
      await expect(plain.ready({ timeoutMs: 1000 })).rejects.toMatchObject({ code: "UNAVAILABLE" });

      // A client certificate does not authenticate a node, so the third node, which uses one, stays isolated.
      await nodes.stop(3);
      const posing = await nodes.start(3, { tls: tlsOf(authority, "somebody") });
      await client.clerk.append("k", "w");
      expect(posing.status().peers.map(({ connection }) => connection)).not.toContain("ready");
      expect(posing.leaderOf("kv")).toBe(null);
    },
  );
});

test("a failed start closes everything that it opened", async () => {
  const nodes = await TestNodes.start(1);
  const [address] = nodes.addresses;
  const dataDir = scratch();
  const options = { nodes: [address!], myid: 1, dataDir, electionTimeout: 50 };
  await expect(startNode(options)).rejects.toMatchObject({ code: "LISTEN_FAILED" });
  await nodes.stop(1);
  await using node = await startNode(options);
  await node.clerk.put("k", "v");
});

test("invalid options are named in the error", async () => {
  const options = { nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1, dataDir: scratch() };
  await expect(startNode({ ...options, dataDirectory: "x" } as typeof options)).rejects.toMatchObject({
    field: "dataDirectory",
  });
  await expect(startNode({ ...options, groups: [] })).rejects.toMatchObject({ field: "groups" });
  await expect(startNode({ ...options, stateMachines: { kv: new Sum() } })).rejects.toMatchObject({ code: "CONFIG" });
  await expect(startNode({ ...options, bind: { host: "0.0.0.0" } })).rejects.toMatchObject({ code: "UNSAFE_BIND" });
  await using node = await startNode({ ...options, stateMachines: { sum: new Sum() } });
  expect(() => node.clerkOf("nothing")).toThrow('there is no group "nothing"; known are "kv", "sum"');
  expect(() => node.clerkOf("sum")).toThrow('use rsm("sum")');
  expect(() => node.rsm("kv")).toThrow('use clerkOf("kv")');
});
