// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Services } from "../../etcd/rpc.js";
import { OpKind } from "../../kvraft/internal.js";
import { KvStore } from "../../kvraft/store/kv-store.js";
import { NO_LIMITS } from "../../service/internal.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { silentLogger } from "../../transport/index.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { put, range, remove } from "../harness/sim/etcd-requests.js";
import { callOf } from "../harness/sim/etcd-story.js";
import { kvOf, withNodes } from "../harness/sim/node-story.js";

const MIB = 1 << 20;
/** In this heap the history's limit is 256 KiB. With this memory, keys and further history share 1.6 MiB. */
const HEAP_BYTES = 16 * MIB;
const LIMIT = 256 << 10;
const MEMORY = { maxMemoryBytes: 8 * MIB };
const BUDGET = 1.6 * MIB;
const VALUE = "x".repeat(20_000);
const COMPACTED = "required revision has been compacted";

async function scene(cluster: NodeCluster, settings: object = {}) {
  const ports = new Map<number, Services>();
  const warnings: string[] = [];
  const warn = (_: object, text: string) => void (text.includes("history") && warnings.push(text));
  const start = async (id: number, own: object = {}, how: "start" | "join" = "start") => {
    cluster.machine(id).heapBytes = HEAP_BYTES;
    const port = socketlessEtcd((services) => ports.set(id, services));
    const logger = id === 1 ? { ...silentLogger, warn } : silentLogger;
    await cluster[how](id, { ...port, ...MEMORY, logger, ...settings, ...own });
  };
  await Promise.all(cluster.ids.map((id) => start(id)));
  await cluster.leader();
  const sleep = (ms: number) => cluster.runtime.clock.sleep(ms);
  await sleep(2000);
  const port = (id = 1) => ports.get(id)!;
  /** Returns the last revision. */
  const write = async (count: number, keyOf: (i: number) => string = () => "status") => {
    let revision = 0;
    for (let i = 0; i < count; i++) revision = (await port().put(put(keyOf(i), VALUE), callOf())).header.revision!;
    return revision;
  };
  const readAt = (revision: number, id = 1) => port(id).range(range("status", { revision }), callOf());
  const historyBytes = (id = 1) => kvOf(cluster, id).store!.historyBytes;
  const evicted = async () =>
    Number(/^kvraft_etcd_evicted_revisions_total\S* (\d+)/m.exec(await cluster.node(1).metrics())![1]);
  return { start, port, write, readAt, historyBytes, evicted, warnings, sleep };
}

describe("with the etcd port, the history", () => {
  test("lasts through snapshots and a rolling restart, until a client compacts it", () =>
    withNodes(async (cluster) => {
      const { start, port, write, readAt, historyBytes, evicted, warnings, sleep } = await scene(cluster);
      const first = await write(1);
      const last = await write(50);
      for (const id of cluster.ids) {
        await port(id).range(range("status"), callOf());
        await port(id).defragment({}, callOf());
        cluster.crash(id);
        await start(id);
        await cluster.leader();
        expect((await readAt(first, id)).kvs).toMatchObject([{ modRevision: first }]);
      }
      const revisions: number[] = [];
      const send = ({ events = [] }) => revisions.push(...events.map(({ kv }) => kv.modRevision)) >= 0;
      const watch = port(2).watch({ send, pause() {}, resume() {}, end() {} }, callOf());
      watch.onRequest({
        createRequest: { key: "status", rangeEnd: "", startRevision: first, filters: [], watchId: 0 },
      });
      await sleep(500);
      expect(revisions).toEqual(Array.from({ length: 51 }, (_, i) => first + i));

      await port().compact({ revision: last - 30 }, callOf());
      await sleep(500);
      for (const id of cluster.ids) expect(Math.floor(historyBytes(id) / VALUE.length)).toBe(31);
      await port().compact({ revision: last }, callOf());
      await sleep(500);
      // Compact does not bind the Clerk, which keeps the usual amount.
      expect(historyBytes()).toBeLessThanOrEqual(LIMIT);
      expect(historyBytes()).toBeGreaterThan(LIMIT - 2 * VALUE.length);
      expect([await evicted(), warnings]).toEqual([0, []]);
    }));

  test("gives its memory back to the keys, with a metric and one warning", () =>
    withNodes(
      async (cluster) => {
        const { write, readAt, historyBytes, evicted, warnings } = await scene(cluster);
        const first = await write(1);
        await write(120);
        await expect(readAt(first)).rejects.toThrow(COMPACTED);
        expect(historyBytes()).toBeGreaterThan(BUDGET);
        expect(historyBytes()).toBeLessThanOrEqual(BUDGET + LIMIT);
        await expect(write(100, (i) => `key/${i}`)).rejects.toThrow("database space exceeded");
        const { bytes } = kvOf(cluster, 1).store!;
        expect(bytes).toBeGreaterThan(BUDGET - 2 * VALUE.length);
        expect(bytes + historyBytes()).toBeLessThanOrEqual(BUDGET + LIMIT);
        expect(await evicted()).toBeGreaterThan(100);
        expect(warnings).toEqual([expect.stringContaining("set historyRetention")]);
      },
      { nodes: 1 },
    ));

  test("stays within a maxHistoryBytes that is set", () =>
    withNodes(
      async (cluster) => {
        const { write, historyBytes, warnings } = await scene(cluster, { maxHistoryBytes: 100_000 });
        await write(20);
        expect(historyBytes()).toBeLessThanOrEqual(100_000);
        expect(warnings).toEqual([]);
      },
      { nodes: 1 },
    ));

  test("does not keep out a node with less memory, which restores what fits and has the same hashes", () =>
    withNodes(
      async (cluster) => {
        const { start, port, write, historyBytes } = await scene(cluster);
        await write(60);
        const revision = await write(3, (i) => `key/\xff${i}`);
        await port().deleteRange(remove("key/\xff0"), callOf());
        await port().defragment({}, callOf());
        cluster.crash(1);
        await start(1);
        await start(2, { maxMemoryBytes: MIB }, "join");
        await cluster.connect().members.add(cluster.addressOf(2));
        expect(historyBytes(1)).toBeGreaterThan(MIB);
        expect(historyBytes(2)).toBeLessThan(MIB / 2);

        const hashAt = async (id: number, at: number) => (await port(id).hashKv({ revision: at }, callOf())).hash;
        const hashesOf = (id: number) => Promise.all([revision - 1, revision, 0].map((at) => hashAt(id, at)));
        const hashes = await hashesOf(1);
        expect(await hashesOf(2)).toEqual(hashes);
        expect(new Set(hashes).size).toBe(3);
        expect((await port(2).hash({}, callOf())).hash).toBe(hashes[2]);
        await expect(hashAt(2, 2)).rejects.toThrow(COMPACTED);
        await expect(hashAt(2, revision + 2)).rejects.toThrow("future revision");
      },
      { nodes: 1, spares: 1 },
    ));

  test("is compacted at the age of historyRetention, also if only a follower has that setting", () =>
    withNodes(async (cluster) => {
      const { start, write, readAt, sleep } = await scene(cluster);
      const follower = ((await cluster.leader()).id % 3) + 1;
      cluster.crash(follower);
      await start(follower, { historyRetention: "10s" });
      const first = await write(1);
      const second = await write(1);
      await sleep(9000);
      await readAt(first);
      await write(1);
      await sleep(4000);
      for (const id of cluster.ids) {
        await expect(readAt(first, id)).rejects.toThrow(COMPACTED);
        await readAt(second, id);
      }
    }));
});

describe("a lasting history of short values", () => {
  function storeWith(heapBytes: number) {
    const store = new KvStore();
    store.hooks.retention = {
      bytes: Infinity,
      heapBytes,
      historyBytes: 0,
      lastsUntilCompacted: true,
      onEvicted() {},
    };
    const context = { index: 1, term: 1, rules: 3, limits: NO_LIMITS };
    for (let i = 0; i < 10_000; i++) store.apply([OpKind.put, "k", "v"], context);
    return { store, context };
  }

  test("is bounded by the heap", () => {
    const { store } = storeWith(100_000);
    expect(store.historyBytes).toBeLessThanOrEqual(100_000);
    expect(store.evictedRevisions).toBe(store.history.oldest - 1);
  });

  test("is freed in slices after a compaction", () => {
    const { store, context } = storeWith(Infinity);
    store.apply([OpKind.compact, 9000], context);
    const steps = [store.history.oldest];
    while (store.work()) steps.push(store.history.oldest);
    expect([...steps, store.history.oldest]).toEqual([1, 2049, 4097, 6145, 8193, 9000]);
  });
});
