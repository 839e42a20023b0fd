// @module-tag slow

import { expect, test, vi } from "vitest";

import { Internal } from "../../../../../runtime/index.js";
import { oldLimitWarnings, smallNodeWarnings } from "../../../../../server/health/memory-findings.js";
import { Peers } from "../../../../../server/node/peers/peers.js";
import type { StoreStatus } from "../../../../../server/protocol/status.js";
import type { NodeCluster, NodeSettings } from "../../../../../tools/sweep/nodes/index.js";
import { testVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";

/** Each node is named by the state that it holds. A heap this small holds a twelfth of its size. */
const HEAP_PER_BYTE = 12;
const SMALL = 30_000;
const MEDIUM = 60_000;
const LARGE = 120_000;
/** Keys of more than 512 bytes are held on the heap. */
const PADDING = "x".repeat(840);
const SETTLE_MS = 1500;
const settings = { maxMemoryBytes: 1 << 30 };

const storeOf = (cluster: NodeCluster, id = 1): StoreStatus => cluster.node(id).status().groups["kv"]!.store!;

async function restart(cluster: NodeCluster, sizes: readonly number[], more: NodeSettings = {}): Promise<void> {
  for (const { id } of cluster.running) cluster.crash(id);
  for (const [i, size] of sizes.entries()) {
    cluster.machine(i + 1).heapBytes = size * HEAP_PER_BYTE;
    await cluster.start(i + 1, more);
  }
  await lead(cluster, 1);
}

async function lead(cluster: NodeCluster, id: number): Promise<void> {
  await cluster.node(id).clerk.delete("absent");
  await cluster.connect().transferLeadership(id);
  await cluster.runtime.clock.sleep(SETTLE_MS);
}

/** Writes keys of about 1,000 bytes. */
async function fill(cluster: NodeCluster, count: number): Promise<void> {
  await Promise.all(Array.from({ length: count }, (_, i) => cluster.node(1).clerk.put(`k${i}${PADDING}`, "")));
  await cluster.runtime.clock.sleep(500);
}

testVariants(["raft", "paxos"] as const)("%s: the store is full at what the leader and a majority hold", (engine) =>
  withNodes(
    async (cluster) => {
      await restart(cluster, [LARGE, SMALL, MEDIUM]);
      await fill(cluster, 26);
      expect(storeOf(cluster)).toMatchObject({ maxBytes: MEDIUM, limitedBy: { node: 3, kind: "heap" } });
      expect(cluster.running.flatMap((node) => smallNodeWarnings(node.status()))).toMatchObject([
        { node: 2, advice: expect.stringContaining("--max-old-space-size") },
      ]);
      await expect(fill(cluster, 61)).rejects.toMatchObject({ code: "STORE_FULL" });
      await lead(cluster, 2);
      expect(storeOf(cluster)).toMatchObject({ maxBytes: SMALL, limitedBy: { node: 2 } });
    },
    { settings: { ...settings, engine } },
  ),
);

test("the default limit falls while the store holds long texts, and rises again without them", () =>
  withNodes(
    async (cluster) => {
      await restart(cluster, [LARGE, LARGE, LARGE]);
      const { clerk } = cluster.node(1);
      const limitSoon = () => cluster.runtime.clock.sleep(SETTLE_MS).then(() => storeOf(cluster).maxBytes);
      const lease = await clerk.lease({ ttlMs: 60_000 });
      const usual = await limitSoon();
      await Promise.all(Array.from({ length: 40 }, (_, i) => clerk.put(`${i}`, "v".repeat(1024), { lease })));
      const lowered = await limitSoon();
      const { bytes } = storeOf(cluster);
      expect(lowered / usual).toBeCloseTo(bytes / (bytes + 40 * 384), 1);
      await lease.release();
      expect(await limitSoon()).toBe(usual);
    },
    { settings: { maxMemoryBytes: 1 << 19 } },
  ));

test.each(["log", "snapshot"])("a silent voter's report survives a restart of all in the %s", (place) =>
  withNodes(
    async (cluster) => {
      await restart(cluster, [LARGE, SMALL, MEDIUM]);
      await fill(cluster, 1);
      await lead(cluster, 2);
      if (place === "snapshot") for (const node of cluster.running) await node.groupOf("kv").snapshot();
      await restart(cluster, [LARGE, SMALL]);
      expect(storeOf(cluster).maxBytes).toBe(MEDIUM);
    },
    { settings },
  ),
);

test("one majority must hold both limits, and maxStateBytes replaces them", () =>
  withNodes(
    async (cluster) => {
      await restart(cluster, [LARGE, SMALL, LARGE]);
      cluster.crash(3);
      await cluster.start(3, { maxMemoryBytes: 1 << 19 });
      await cluster.runtime.clock.sleep(2 * SETTLE_MS);
      await fill(cluster, 1);
      expect(storeOf(cluster).maxBytes).toBe(SMALL);
      await restart(cluster, [LARGE, SMALL, SMALL], { maxStateBytes: LARGE });
      await fill(cluster, 100);
      expect(storeOf(cluster).limitedBy).toBeUndefined();
      expect(smallNodeWarnings(cluster.node(2).status())).toHaveLength(1);
    },
    { settings },
  ));

test("a sole voter adapts the limits without a write", () =>
  withNodes(
    async (cluster) => {
      await restart(cluster, [LARGE]);
      await fill(cluster, 1);
      cluster.crash(1);
      cluster.machine(1).heapBytes = SMALL * HEAP_PER_BYTE;
      await cluster.start(1);
      await cluster.runtime.clock.sleep(SETTLE_MS);
      expect(cluster.node(1).groupOf("kv").service.state.limits.heapBytes).toBe(SMALL);
    },
    { settings, nodes: 1 },
  ));

test("neither a learner nor a removed node counts", () =>
  withNodes(
    async (cluster) => {
      await restart(cluster, [LARGE, SMALL, MEDIUM]);
      await fill(cluster, 1);
      cluster.machine(4).heapBytes = LARGE * HEAP_PER_BYTE;
      await cluster.join(4);
      const { members } = cluster.node(1);
      await members.add(cluster.addressOf(4), { learner: true });
      await cluster.runtime.clock.sleep(SETTLE_MS);
      expect(storeOf(cluster).maxBytes).toBe(MEDIUM);
      await members.remove(3);
      await cluster.runtime.clock.sleep(SETTLE_MS);
      expect(storeOf(cluster).maxBytes).toBe(SMALL);
    },
    { settings, spares: 1 },
  ));

test("a store above the new limit keeps the old one from its upgrade until it fits", () =>
  withNodes(
    async (cluster) => {
      const sizes = [LARGE, SMALL, SMALL];
      // Without the reports of its peers, a leader logs limits as it did below cluster version 4.
      const { call } = Peers.prototype;
      using unreported = vi.spyOn(Peers.prototype, "call").mockImplementation(async function (id, method, args) {
        return method.endsWith(".Standing") ? null : call.call(this, id, method, args);
      });
      await restart(cluster, sizes);
      await fill(cluster, 40);
      expect(cluster.node(1).groupOf("kv").service.state.limits[Internal.basis]).toBeUndefined();
      unreported.mockRestore();
      await restart(cluster, sizes);
      await lead(cluster, 2);
      await restart(cluster, sizes);
      await fill(cluster, 50);
      expect(oldLimitWarnings("kv", storeOf(cluster))).toHaveLength(1);

      await cluster.node(1).clerk.deleteRange("k");
      await cluster.runtime.clock.sleep(SETTLE_MS);
      expect(oldLimitWarnings("kv", storeOf(cluster))).toEqual([]);
      await expect(fill(cluster, 40)).rejects.toMatchObject({ code: "STORE_FULL" });
    },
    { settings },
  ));

test("a majority that shrinks after the upgrade stops the store's growth", () =>
  withNodes(
    async (cluster) => {
      await restart(cluster, [LARGE, LARGE, LARGE]);
      await fill(cluster, 40);
      await restart(cluster, [LARGE, SMALL, SMALL]);
      await expect(fill(cluster, 41)).rejects.toMatchObject({ code: "STORE_FULL" });
    },
    { settings },
  ));
