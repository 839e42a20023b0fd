import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { KvraftError, makeService, realRuntime, Server, type Rsm } from "../../index.js";
import { connectTo, DataLostError, ForwardedError, GroupStoppedError } from "../../server/index.js";
import { inspect, listen, startNode } from "../../server/index.js";
import { scratch } from "../harness/process/nodes.js";
import { withNodes } from "../harness/sim/node-story.js";
import { Counter } from "./counter.js";

const common = { runtime: realRuntime(), clusterId: "old" };
const alone = { nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1, clusterId: "old", timeout: 50 };
const naming = (name: string): Server => new Server(makeService("Who", { Name: () => [name] }));

describe("groups on the transport", () => {
  const groups = { a: naming("a"), b: { peer: naming("b for peers"), client: naming("b for clients") } };

  test("calls reach their group and role", async () => {
    await using server = await listen({ ...common, nodeId: "n", groups });
    await using client = connectTo({ ...common, ...server.address, group: "b", as: "client" });
    await using peer = connectTo({ ...common, ...server.address, group: "b", as: { nodeId: "p" } });
    await using plain = connectTo({ ...common, ...server.address, as: "client" });
    await using unknown = client.forGroup("c");
    await Promise.all([client.ready(), peer.ready(), plain.ready()]);
    expect(await client.call("Who.Name", [])).toEqual(["b for clients"]);
    expect(await peer.call("Who.Name", [])).toEqual(["b for peers"]);
    expect(await plain.call("a/Who.Name", [])).toEqual(["a"]);
    await expect(unknown.call("Who.Name", [])).rejects.toMatchObject({ code: "UNKNOWN_SERVICE" });
    const ids = server.connections().map(({ nodeId }) => nodeId);
    expect(ids.sort()).toEqual(["", "", "p"]);
  });

  test("the connection closes with the last end that shares it", async () => {
    await using server = await listen({ ...common, nodeId: "n", groups });
    const first = connectTo({ ...common, ...server.address, group: "b", as: "client" });
    const second = first.forGroup("a");
    await first.close();
    expect(first.state().status).toBe("closed");
    expect(await first.call("Who.Name", [])).toBe(null);
    await expect(first.ready()).rejects.toMatchObject({ code: "DISCONNECTED" });
    expect(() => first.forGroup("a")).toThrow(/was closed/);
    await second.ready();
    expect(await second.call("Who.Name", [])).toEqual(["a"]);
    await second.close();
    await expect.poll(() => server.connections()).toEqual([]);
  });

  test("wrong options are refused", async () => {
    for (const wrong of [{}, { groups: {} }, { groups: { "a/b": naming("a") } }, { groups, server: naming("a") }]) {
      await expect(listen({ ...common, nodeId: "n", ...wrong })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    }
    expect(() => connectTo({ ...common, host: "127.0.0.1", port: 31000, group: "", as: "client" })).toThrow(/group/);
  });
});

test("services offers an RPC service on top of a group", async () => {
  await using node = await startNode({
    ...alone,
    dataDir: scratch(),
    stateMachines: { sum: new Counter() },
    services: { sum: (rsm) => makeService("Sum", { Add: async ([n]: [number]) => [await rsm.submit(n)] }) },
  });
  await using end = connectTo({ ...common, ...node.address, group: "sum", as: "client" });
  await end.ready();
  expect(await end.call("Sum.Add", [2])).toEqual([2]);
  expect(await end.call("Sum.Add", [3])).toEqual([5]);
});

test("maxRaftStates applies to the named groups of both kinds", () =>
  withNodes(
    async (cluster) => {
      const node = await cluster.start(1, { stateMachines: { sum: new Counter(), other: new Counter() } });
      for (let i = 0; i < 100; i++) {
        await Promise.all([node.clerk.put("k", "v"), node.rsm("sum").submit(1), node.rsm("other").submit(1)]);
      }
      const { groups } = node.status();
      expect(["kv", "sum", "other"].map((name) => groups[name]!.snapshotIndex > 0)).toEqual([true, true, false]);
    },
    { nodes: 1, settings: { maxRaftStates: { kv: 1000, sum: 1000 } } },
  ));

test("the client of a group takes a snapshot, and kill stops one replica of one group", () =>
  withNodes(async (cluster) => {
    const counters = cluster.ids.map(() => new Counter());
    await Promise.all(cluster.ids.map((id, i) => cluster.start(id, { stateMachines: { sum: counters[i]! } })));
    const node = await cluster.leader("sum");
    const rsm: Rsm<number, number> = node.rsm("sum");
    await rsm.submit(5);
    rsm.snapshot();
    await cluster.until(() => node.status().groups["sum"]!.snapshotIndex === rsm.lastApplied);
    const pending = rsm.submit(0);
    rsm.kill();
    await expect(pending).rejects.toMatchObject({ code: "STOPPED" });
    await expect(rsm.submit(1)).rejects.toMatchObject({ code: "CLOSED" });
    const other = cluster.node(1 + (node.id % 3));
    expect(await other.rsm("sum").submit(1)).toBe(6);
    expect(counters[node.id - 1]!.sum).toBe(5);
    await node.clerk.put("k", "v");
    await node.close();
  }));

test.each(["raft", "paxos"] as const)("an inspection of %s data has its old fields", async (engine) => {
  const dataDir = scratch();
  const node = await startNode({ ...alone, dataDir, engine });
  await node.clerk.put("k", "v");
  await node.snapshot("kv");
  await node.clerk.put("k", "w");
  const { term, snapshotIndex } = node.status().groups["kv"]!;
  await node.close();
  const { holds, journal, state } = await inspect(join(dataDir, "node-1", "kv"));
  expect(state?.hardState).toEqual({ term, votedFor: engine === "raft" ? 1 : null });
  if (engine === "raft") return expect([holds, journal]).toEqual(["log", null]);
  expect(holds).toBe("journal");
  expect(journal).toMatchObject({ promised: term, snapshotIndex, votes: [snapshotIndex + 1, state?.lastIndex] });
  expect(journal?.chosen).toBeGreaterThanOrEqual(snapshotIndex);
});

test("errors take their old constructor arguments", () => {
  expect(new ForwardedError("STOPPED", "stopped", true)).toBeInstanceOf(KvraftError);
  expect(new ForwardedError("STOPPED", "stopped", true)).toMatchObject({ code: "STOPPED", maybeApplied: true });
  expect(new GroupStoppedError(1, "out of paper").message).toMatch(/group 1.*out of paper$/);
  expect(new DataLostError("data", 2).code).toBe("DATA_LOST");
});
