import { rmSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { connect, type KvNode, type NodeEvents } from "../../server/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { TestNodes } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";

const WAIT_MS = 15_000;

type SnapshotEvent = NodeEvents["snapshot"][0];

function eventsOf(node: KvNode): SnapshotEvent[] {
  const events: SnapshotEvent[] = [];
  node.on("snapshot", (event) => events.push(event));
  return events;
}

describe("a Paxos cluster reports on its log", () => {
  test("status, transfer, snapshots taken and installed, inspect", async () => {
    const nodes = await TestNodes.start(3, { engine: "paxos", httpPort: 0 });
    await using client = connect({ nodes: nodes.addresses });
    for (let i = 0; i < 20; i++) await client.clerk.put(`key ${i % 7}`, `value ${i}`);
    const target = 1 + ((await nodes.leader()).id % 3);
    expect(await client.transferLeadership(target)).toBe(target);
    const [behind, other] = [1, 2, 3].filter((id) => id !== target) as [number, number];
    const group = (id: number) => nodes.node(id).status().groups["kv"]!;

    await nodes.stop(behind);
    // Write more than the log that is retained for lagging followers.
    for (const key of ["a", "b", "c"]) await client.clerk.put(key, "v".repeat(4 << 20));
    const own = eventsOf(nodes.node(target));
    for (const id of [target, other]) await client.snapshot(id);
    const index = group(target).appliedIndex;
    await until(WAIT_MS, "the snapshot is on the disk", () => group(target).disk?.isSavingSnapshot === false);
    expect(group(target)).toMatchObject({ snapshotIndex: index, firstIndex: index + 1 });
    expect(own).toMatchObject([{ group: "kv", index, bytes: group(target).snapshotBytes, isInstalled: false }]);

    const late = await nodes.start(behind);
    const foreign = eventsOf(late);
    await until(
      WAIT_MS,
      "the late node has the snapshot",
      () => group(behind).appliedIndex >= index && foreign.length > 0,
    );
    expect(foreign).toMatchObject([{ group: "kv", index: group(behind).snapshotIndex, isInstalled: true }]);
    const { host, port } = late.httpAddress!;
    expect(await (await fetch(`http://${host}:${port}/metrics`)).text()).toContain(
      'kvraft_snapshots_total{group="kv",origin="leader"} 1',
    );

    for (const value of ["w", "x"]) await client.clerk.put("k", value);
    const { lastIndex } = group(target);
    await nodes.stop(target);
    const { code, out, err } = await kvraft(["inspect", join(nodes.dataDir, `node-${target}`)]);
    expect({ code, err }).toEqual({ code: 0, err: "" });
    expect(out).toMatch(/^data directory .*, engine paxos\n/);
    expect(out).toMatch(/^snapshot-\d+\.data {2}up to entry \d+ of ballot \d+, \d+ bytes of data$/m);
    expect(out).toMatch(/^wal-\d+\.log .* entries 1-\d+ of ballots \d+-\d+ \(\d+ written\)$/m);
    const usable = `usable: promised ballot \\d+, chosen up to \\d+ at least, entries ${index + 1}-(\\d+)$`;
    expect(Number(new RegExp(usable, "m").exec(out)?.[1])).toBeGreaterThanOrEqual(lastIndex);
  });
});

describe("two engines", () => {
  test("a node with a different engine is refused and logs why, and the others keep working", async () => {
    const nodes = await TestNodes.prepare(3, { httpPort: 0 });
    const engineOf = (id: number) => (id === 1 ? "raft" : "paxos");
    await Promise.all([1, 2, 3].map((id) => nodes.start(id, { engine: engineOf(id) })));
    await using client = connect({ nodes: nodes.addresses });
    await client.clerk.put("k", "v");
    expect(await client.clerk.get("k")).toBe("v");
    const refusal = /runs the engine "paxos", the caller "raft"; all nodes must run the same/;
    await until(WAIT_MS, "both refusals", () =>
      nodes
        .node(1)
        .status()
        .peers.every(({ error }) => refusal.test(error ?? "")),
    );
    const { host, port } = nodes.node(1).httpAddress!;
    const ready = await fetch(`http://${host}:${port}/readyz`);
    expect(ready.status).toBe(503);
    expect(await ready.text()).toContain("group kv knows no leader");
    // From then on, a client asks only the nodes that show the identity.
    await until(WAIT_MS, "the cluster's identity", () => [2, 3].every((id) => nodes.node(id).status().clusterIdentity));
    const { out, code } = await kvraft(["status"], {
      KVRAFT_NODES: nodes.addresses.map(({ id, host: name, port: at }) => `${id}=${name}:${at}`).join(),
    });
    expect(code).toBe(1);
    expect(out.match(/ (raft|paxos) +kv /g)?.map((cell) => cell.trim().split(" ")[0])).toEqual(["paxos", "paxos"]);
    expect(out).toMatch(/^node 1: .* runs the engine "raft", the caller "paxos"; all nodes must run the same/m);
    await nodes.stop(1);
    // The node never joined the cluster, so it has no data to lose.
    rmSync(join(nodes.dataDir, "node-1"), { recursive: true });
    const mended = await nodes.start(1, { engine: "paxos" });
    expect(await mended.clerk.get("k")).toBe("v");
  });
});
