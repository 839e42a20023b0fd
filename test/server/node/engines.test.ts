// @module-tag slow

import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import type { Persister, Storage } from "../../../raft/index.js";
import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { engines } from "../../../server/node/group/engines.js";
import { connect, type KvNode, type NodeEvents, startNode } from "../../../server/index.js";
import { GroupWatch } from "../../../server/node/group/observer.js";
import { simulate } from "../../../sim/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { addresses, scratch, TestNodes } from "../../harness/process/nodes.js";
import { SEED } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";
import { DriverCluster } from "../../harness/sim/driver-cluster.js";
import { until } from "../../harness/waiting.js";
import { blockingDisk } from "../blocking-disk.js";

/** Returns the contents of a node's files by name, without the sockets that lock a directory. */
function filesIn(directory: string): Record<string, string> {
  const entries = readdirSync(directory, { withFileTypes: true, recursive: true }).filter((entry) => entry.isFile());
  const paths = entries.map((entry) => join(entry.parentPath, entry.name)).sort();
  return Object.fromEntries(paths.map((path) => [path, readFileSync(path, "hex")]));
}

testVariants(ENGINE_NAMES)(
  "commands are timed from the storage to the state machine, and nothing else is (%s)",
  (name) =>
    simulate({ seed: SEED }, async (runtime) => {
      const times: number[] = [];
      const nothing = (): void => {};
      const observer = {
        synced: nothing,
        stored: nothing,
        applied: nothing,
        answered: nothing,
        snapshotTaken: nothing,
      };
      const watch = new GroupWatch(runtime.clock, { ...observer, committed: (ms) => void times.push(ms) });
      const config = { noopOnElection: true };
      const storage = (_: number, persister: Persister): Storage => watch.storage(persister);
      const cluster = new DriverCluster(runtime, 1, { engine: engines[name].make, config, storage });
      await cluster.leader();
      const { raft, applied } = cluster.nodes[0]!;
      const machine = watch.state({ apply: nothing, snapshot: () => [], restore: nothing });
      for (const [i, command] of ["a", "b", "c"].entries()) {
        raft.start(command);
        await cluster.until(() => applied.length === i + 1);
        // The new leader's first entry, which is no command, is the first in the log.
        machine.apply(command, { index: i + 2, term: 1 });
        if (command === "b") raft.snapshot(2, Uint8Array.of(1));
      }
      expect(times).toHaveLength(3);
    }),
);

describe("two engines", () => {
  testVariants(ENGINE_NAMES)("data of %s are refused by the other engine, and left unchanged", async (engine) => {
    const options = { nodes: await addresses(1), myid: 1, dataDir: scratch(), electionTimeout: 50 };
    {
      await using node = await startNode({ ...options, engine });
      await node.clerk.put("k", "v");
      await node.snapshot("kv");
      await node.clerk.put("k", "w");
    }
    const before = filesIn(options.dataDir);
    expect(Object.keys(before).length).toBeGreaterThan(2);
    const other = ENGINE_NAMES.find((name) => name !== engine)!;
    await expect(startNode({ ...options, engine: other })).rejects.toMatchObject({
      code: "WRONG_DIRECTORY",
      message: expect.stringContaining(
        `belongs to engine "${engine}", but the configuration says "${other}"; use the right directory`,
      ) as string,
    });
    expect(filesIn(options.dataDir)).toEqual(before);
    await using node = await startNode({ ...options, engine });
    expect(await node.clerk.get("k")).toBe("w");
  });

  test("a node with a different engine is refused and logs why, and the others keep working", async () => {
    const nodes = await TestNodes.prepare(3, { httpPort: 0 });
    await Promise.all([1, 2, 3].map((id) => nodes.start(id, { engine: "paxos" })));
    await until(WAIT_MS, "the cluster begins", () => nodes.all.every((node) => node.status().isAdmitted));
    await nodes.stop(1);
    await nodes.start(1, { engine: "raft", dataDir: scratch() });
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
    // Until its next attempt to connect, a peer reports that node 1 is down.
    const isRefused = (id: number): boolean =>
      nodes
        .node(id)
        .status()
        .peers.some(({ error }) => error?.includes('runs the engine "raft"'));
    await until(WAIT_MS, "the peers' refusals", () => [2, 3].every(isRefused));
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

const WAIT_MS = 15_000;

type SnapshotEvent = NodeEvents["snapshot"][0];

function eventsOf(node: KvNode): SnapshotEvent[] {
  const events: SnapshotEvent[] = [];
  node.on("snapshot", (event) => events.push(event));
  return events;
}

describe("a Paxos cluster reports on its log", () => {
  test("status, transfer, snapshots taken and installed, inspect", async () => {
    // An election would add an entry and might replace the leader.
    const nodes = await TestNodes.start(3, { engine: "paxos", httpPort: 0, electionTimeout: 1000, disk: blockingDisk });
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
    await nodes.caughtUp(other);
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
