// A large lease or range is deleted in one revision without visiting its keys, and no result depends on the clean-up that follows.
import { expect, test } from "vitest";

import { Internal } from "../../runtime/index.js";
import { KvStore, OpKind, QueryKind, Refused, type TransactionOp, type WriteOp } from "../../kvraft/index.js";
import { NO_LIMITS } from "../../service/index.js";

const BY = { rules: 2, limits: { ...NO_LIMITS, valueBytes: 100, historyBytes: 1e5 } };

/** A store that cleans up only when `work` is called. */
function lazyStore(): KvStore {
  const store = new KvStore();
  store[Internal.hooks].onWork = () => {};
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
