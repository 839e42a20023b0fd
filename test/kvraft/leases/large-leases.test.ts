// @module-tag slow

// A large lease or range is deleted in one revision without visiting its keys, and no result depends on the clean-up
// that follows.

import { expect, test } from "vitest";

import { KvStore, OpKind, QueryKind, Refused, type TransactionOp, type WriteOp } from "../../../kvraft/internal.js";
import { LARGE_LEASE_KEYS } from "../../../kvraft/store/leases/leases.js";
import { SeededRandom } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { byDepth, seedsOf } from "../../harness/runner/depth.js";
import { leaseRowsOf } from "../../harness/leases.js";

const BY = { rules: 2, limits: { ...NO_LIMITS, valueBytes: 100, historyBytes: 1e5 } };

/** A store that cleans up only when `work` is called. */
function lazyStore(): KvStore {
  const store = new KvStore();
  store.hooks.onWork = () => {};
  return store;
}

/** Puts `count` keys with lease 7, and counts how often their items are read from then on. */
function leased(count: number) {
  const store = lazyStore();
  store.apply([OpKind.grant, 7, 1000], BY);
  for (let i = 0; i < count; i++) store.apply([OpKind.put, `k/${10_000 + i}`, "", 7], BY);
  store.apply([OpKind.put, "k/15000", "again", 7], BY);
  store.apply([OpKind.put, "k/17000+", "stays"], BY);
  const reads = new Set<object>();
  for (const item of store.entries()) {
    for (const [field, value] of Object.entries(item)) {
      Object.defineProperty(item, field, { get: () => (reads.add(item), value as unknown) });
    }
  }
  return { store, reads };
}

test.each<[string, WriteOp]>([
  ["revoke", [OpKind.revoke, 7]],
  ["expiry", [OpKind.expire, 0, [7]] as never],
  ["deleteRange", [OpKind.deleteRange, "k/", "", ""]],
])("%s of many keys is one revision, and reads few of them", (name, op) => {
  const { store, reads } = leased(10_000);
  const { revision } = store;
  store.apply(op, BY);
  const left = name === "deleteRange" ? [] : [["k/17000+", "stays", 1, revision, revision]];
  expect(store.query([QueryKind.list, "", "", "", 0, false, 0])).toEqual([revision + 1, left, false]);
  expect(reads.size).toBeLessThan(1000);
  store.apply([OpKind.put, "k/15000", "new"], BY);
  expect([store.size, store.query("k/15000"), store.query("k/15001")]).toEqual([left.length + 1, ["new", 3], null]);
  reads.clear();
  expect(store.work()).toBe(true);
  expect(reads.size).toBeLessThan(3000);
});

test("a transaction that is refused after a large deleteRange reads few of its keys", () => {
  const { store, reads } = leased(6000);
  const all = [OpKind.deleteRange, "k/", "", ""] as const;
  const transact = (...ops: TransactionOp[]) => store.apply([OpKind.transaction, [], ops, []], BY);
  store.apply([OpKind.put, "k/bytes", new Uint8Array(1)], BY);
  expect(transact(all, [OpKind.put, "other", "", 8])).toEqual([Refused.lease, 0, 0]);
  expect([store.size, reads.size < 1000]).toEqual([6002, true]);
  expect(transact(all, [OpKind.append, "k/bytes", "text"])).toEqual([true, store.revision, [6002, 3]]);
});

test("a watch gets all keys of a large lease in one revision, although they are purged meanwhile", async () => {
  const { store } = leased(9000);
  store.fanout.onBacklog = () => {};
  const waiting = store.query([QueryKind.changes, "k/", store.revision + 1]);
  store.apply([OpKind.revoke, 7], BY);
  while (store.work());
  const rows = Array.from({ length: 9000 }, (_, i) => [`k/${10_000 + i}`]);
  expect(await waiting).toEqual([store.revision + 1, [[store.revision, ...rows]]]);
});

test("a snapshot leaves out the keys of a revoked lease, and skips them over several chunks", async () => {
  const { store } = leased(9000);
  store.apply([OpKind.revoke, 7], BY);
  const snapshot = store.snapshot();
  while (store.work());
  const chunks = Array.from(snapshot, (chunk) => new Uint8Array(chunk));
  const restored = new KvStore();
  await restored.restore(chunks);
  expect([restored.size, restored.bytes, chunks.length > 5]).toEqual([1, store.bytes, true]);
});

const chunksOf = (store: KvStore): Uint8Array[] => Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk));

test.each(seedsOf(1))(
  "replicas that purge at different times agree with one that deletes at once (seed %i)",
  async (seed) => {
    const random = new SeededRandom(seed);
    const KEYS = 3 * LARGE_LEASE_KEYS;
    const keyOf = (i = random.int(0, KEYS)): string => `${i % 9 === 0 ? "locks/x" : "k"}/${10_000 + i}`;
    const never = lazyStore();
    const sometimes = lazyStore();
    const eager = lazyStore();
    const apply = (op: WriteOp): void => {
      const [result, ...others] = [never, sometimes].map((store) => JSON.stringify(store.apply(op, BY)));
      // Cluster version 1 revokes a lease key by key.
      others.push(JSON.stringify(eager.apply(op, op[0] === OpKind.revoke ? { ...BY, rules: 1 } : BY)));
      if (others.some((other) => other !== result)) expect(others, JSON.stringify(op)).toEqual([result, result]);
      while (eager.work());
    };
    for (let round = 0; round < byDepth(4, 8); round++) {
      const lease = random.int(1, 2);
      apply(random.next() < 0.5 ? [OpKind.grant, lease, 1000] : [OpKind.putFor, keyOf(), "", lease, 1000]);
      const first = random.int(0, 1500);
      const step = random.int(1, 2);
      for (let i = 0; i < LARGE_LEASE_KEYS + 500; i++) apply([OpKind.put, keyOf(first + i * step), "", lease]);
      for (let i = 0; i < 40; i++) {
        const from = random.int(0, KEYS);
        const range = [
          OpKind.deleteRange,
          "",
          keyOf(9 * Math.floor(from / 9) + 1),
          `k/${10_000 + from + (i % 10 === 0 ? 900 : 9)}`,
        ] as const;
        const ops: WriteOp[] = [
          range,
          [OpKind.transaction, [], [range, [OpKind.put, keyOf(), "", lease], [OpKind.put, "big", "x".repeat(101)]], []],
          [OpKind.transaction, [], [range, [OpKind.put, keyOf(from + 9), "", lease]], []],
          [OpKind.put, keyOf(), "plain"],
          [OpKind.put, keyOf(), "moved", 3 - lease],
          [OpKind.append, keyOf(), "x"],
          [OpKind.delete, keyOf()],
          [OpKind.putFor, `locks/x/${round}-${i}`, "", 100 + 100 * round + i, 1000, "locks/x/"],
        ];
        apply(i === 15 ? [OpKind.revoke, random.int(1, 2)] : ops[random.int(0, ops.length - 1)]!);
        if (random.next() < 0.05) sometimes.work();
      }
      if (round % 4 === 3) await sometimes.restore(chunksOf(sometimes));
      const [expected, ...others] = [eager, never, sometimes].map((store) =>
        JSON.stringify([store.size, ...store.entries()]),
      );
      expect(others.map((other) => other === expected)).toEqual([true, true]);
    }
    for (const store of [never, sometimes]) {
      while (store.work());
      expect([store.bytes, leaseRowsOf(store)]).toEqual([eager.bytes, leaseRowsOf(eager)]);
    }
  },
);
