// @module-tag slow

// The cost of an event depends on what it touches, not on what else the store holds. These tests count steps and bytes.

import { expect, test } from "vitest";

import { KvStore, OpKind, type Query, QueryKind, type WriteOp } from "../../kvraft/internal.js";
import { encode, SeededRandom } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { changesOf, ModelStore } from "../../tools/sweep/invariants/model-store.js";
import { randomQuery, randomWrites } from "../harness/random-writes.js";
import { byDepth, seedsOf } from "../harness/runner/depth.js";

const BY = { rules: 2, limits: { ...NO_LIMITS, historyBytes: 1e9 } };

const watch = (store: KvStore, prefix: string, from = store.revision + 1) =>
  store.query([QueryKind.changes, prefix, from]);
const byKey = (a: readonly unknown[], b: readonly unknown[]): number => (String(a[0]) < String(b[0]) ? -1 : 1);
const sorted = (answer: unknown) =>
  (answer as [number, [number, ...unknown[][]][]])[1].map(([revision, ...rows]) => [revision, ...rows.toSorted(byKey)]);

function storeWith(count: number, keyOf = (i: number) => `k/${i}`, store = new KvStore()): KvStore {
  for (let i = 0; i < count; i++) store.apply([OpKind.put, keyOf(i), "v"], BY);
  return store;
}

test("a page at an old revision and a watch that catches up cost what they return", () => {
  const store = storeWith(10, (i) => `a/${i}`);
  storeWith(20_000, (i) => `b/${i}`, store);
  storeWith(10, (i) => `a/${i}`, store);
  storeWith(20_000, () => "hot", store);
  const stepsOf = (query: Query): number => {
    const before = store.history.steps;
    void store.query(query);
    return store.history.steps - before;
  };
  expect(stepsOf([QueryKind.list, "a/", "", "", 0, false, 10])).toBeLessThan(50);
  expect(stepsOf([QueryKind.changes, "a/", 1])).toBeLessThan(50);
  expect(stepsOf([QueryKind.entry, "hot", 30_000])).toBeLessThan(5);
});

test("a write costs nothing for watches of other keys, and a large delete is dispatched in slices", async () => {
  const store = storeWith(20_000);
  store.fanout.onBacklog = () => {};
  const waiting = Array.from({ length: 2000 }, async (_, i) => watch(store, `k/${10_000 + i}`));
  store.apply([OpKind.put, "other", ""], BY);
  expect(store.fanout.steps).toBe(1);
  store.apply([OpKind.deleteRange, "k/", "", ""], BY);
  expect(store.fanout.steps).toBeLessThan(5000);
  while (store.work());
  expect(store.fanout.steps).toBe(1 + 20_000 + 2000);
  expect((await Promise.all(waiting)).at(-1)).toEqual([20_003, [[20_002, ["k/11999"]]]]);
});

test("a large deleteRange is one revision at once, and frees its capacity before its garbage is collected", () => {
  const store = storeWith(20_000);
  store.hooks.onWork = () => {};
  const full = { ...BY, limits: { ...BY.limits, stateBytes: store.bytes } };
  expect(store.apply([OpKind.deleteRange, "k/", "", ""], full)).toEqual([20_001, 20_000]);
  expect([store.size, store.query("k/7"), store.bytes]).toEqual([0, null, full.limits.stateBytes]);
  expect(store.apply([OpKind.put, "k/7", "new"], full)).toBe(20_002);
  expect(store.bytes).toBeGreaterThan(0.9 * full.limits.stateBytes);
  while (store.work());
  expect([store.query("k/7"), store.bytes]).toEqual([["new", 2], 166]);
});

test("no result exceeds the reply limit: a revision arrives whole, or the watch gets COMPACTED", async () => {
  const store = storeWith(300, (i) => `k/${String(i).padEnd(1000, "x")}`, new KvStore(Infinity, 100_000));
  expect(encode(store.query([QueryKind.list, "k/", "", "", 0, true, 0])).length).toBeLessThan(100_000);
  expect(encode(watch(store, "k/", 1)).length).toBeLessThan(100_000);
  const all = watch(store, "k/");
  const some = watch(store, "k/29");
  store.apply([OpKind.deleteRange, "k/", "", ""], BY);
  expect([await all, watch(store, "k/", 301)]).toEqual([[302], [302]]);
  expect(sorted(await some)[0]).toHaveLength(1 + 11);
});

test("an append takes the same space in the history, however long the string is", () => {
  const store = new KvStore();
  store.apply([OpKind.put, "journal", "x".repeat(1e6)], BY);
  for (let i = 0; i < 100; i++) store.apply([OpKind.append, "journal", "y"], BY);
  expect(store.historyBytes).toBeLessThan(30_000);
});

test.each<[string, WriteOp, number]>([
  ["a TTL", [OpKind.putFor, "k", "v", 1, 1000], 200],
  ["bytes", [OpKind.put, "k", new Uint8Array(1)], 200],
  ["two-byte text", [OpKind.put, "k", `${"x".repeat(999)}€`], 998],
])("cluster version 2 counts the memory of %s", (_, op, more) => {
  const [old, now] = [1, 2].map((rules) => {
    const store = new KvStore();
    store.apply(op, { ...BY, rules });
    return store.bytes;
  });
  expect(now! - old!).toBe(more);
});

test.each([1, 2])("a rollback does not depend on whether garbage was collected (cluster version %i)", (rules) => {
  const by = { rules, limits: { ...NO_LIMITS, valueBytes: 10 } };
  const [lazy, eager] = [false, true].map((isCollected) => {
    const store = storeWith(1000);
    store.hooks.onWork = () => {};
    store.apply([OpKind.putFor, "k/shared", "", 7, 1000], by);
    store.apply([OpKind.put, "live", "", 7], by);
    store.apply([OpKind.deleteRange, "k/", "", ""], by);
    if (isCollected) while (store.work());
    store.apply(
      [
        OpKind.transaction,
        [],
        [
          [OpKind.append, "live", "x"],
          [OpKind.put, "big", "x".repeat(11)],
        ],
        [],
      ],
      by,
    );
    return store.apply([OpKind.revoke, 7], by);
  });
  expect(lazy).toBe(eager);
});

test("a watch that catches up walks a run of appends once", () => {
  const store = new KvStore();
  for (let i = 0; i < 8000; i++) store.apply([OpKind.append, "journal", "x"], BY);
  const page = sorted(watch(store, "journal", 1));
  expect(page.at(-1)).toEqual([page.length, ["journal", "x".repeat(page.length), page.length, 1, page.length]]);
  expect(store.history.steps).toBeLessThan(2 * 8000);
});

test("garbage does not end a new lease that has the id of its own", () => {
  const store = storeWith(1000);
  store.hooks.onWork = () => {};
  store.apply([OpKind.putFor, "k/zz", "", 7, 1000], BY);
  store.apply([OpKind.deleteRange, "k/", "", ""], BY);
  store.apply([OpKind.putFor, "new", "", 7, 1000], { ...BY, limits: { ...BY.limits, stateBytes: store.bytes } });
  expect([store.apply([OpKind.revoke, 7], BY), store.size]).toEqual([1, 0]);
});

test("a key that one transaction creates and deletes leaves nothing in the history", () => {
  const store = new KvStore();
  store.apply(
    [
      OpKind.transaction,
      [],
      [
        [OpKind.put, "t", ""],
        [OpKind.delete, "t"],
      ],
      [],
    ],
    BY,
  );
  expect([store.revision, store.historyBytes]).toEqual([1, 0]);
});

test.each(seedsOf(3))(
  "writes, old reads and watches agree with the reference model, however garbage is collected (seed %i)",
  async (seed) => {
    const random = new SeededRandom(seed);
    const store = new KvStore();
    const model = new ModelStore();
    store.hooks.onWork = () => {};
    for (let round = 1; round <= byDepth(330, 900); round++) {
      const waiting = watch(store, "a/");
      const before = model.revision;
      for (const op of randomWrites(random, 2100)) {
        expect(store.apply(op, BY), JSON.stringify(op)).toEqual(model.apply(op, BY));
      }
      const next = model.next("a/", before);
      if (next === undefined) {
        store.watchers.releaseAll(0);
      } else {
        expect(sorted(await waiting)[0]).toEqual(revisionIn(next, "a/"));
      }
      const query = randomQuery(random, model.revision, true) as Exclude<Query, string>;
      const answer = store.query(query);
      if (query[0] === QueryKind.changes && !(answer instanceof Promise)) {
        const [to] = answer as [number];
        const expected = model.revisions.slice(query[2] - 1, to - 1).map((one) => revisionIn(one, query[1]));
        expect(sorted(answer)).toEqual(expected.filter(({ length }) => length > 1));
      } else if (query[0] === QueryKind.list) {
        const [revision, rows] = answer as unknown as [number, unknown[]];
        expect(rows).toEqual(model.at(revision, query[1]).slice(0, query[4]).map(rowOf));
      }
      if (random.next() < 0.1) store.work();
      if (round % 300 === 0) await store.restore(Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk)));
    }
    store.apply([OpKind.deleteRange, "", "", ""], BY);
    for (const { id } of store.leases.each()) store.apply([OpKind.revoke, id], BY);
    while (store.work());
    expect([store.bytes, store.leases.size]).toEqual([0, 0]);
  },
);

type ModelEntry = NonNullable<ReturnType<typeof changesOf>[0][1]>;
const rowOf = ({ key, value, version, created, modified }: ModelEntry) => [key, value, version, created, modified];
const revisionIn = (one: ModelStore["revisions"][0], prefix: string) => [
  one.revision,
  ...changesOf(one, prefix)
    .map(([key, item]) => (item === null ? [key] : rowOf(item)))
    .sort(byKey),
];

test.each([1, 20])(
  "a page of a long replay costs the same for any length of the rest (every %ith change matches)",
  (gap) => {
    const stepsOfPage = (count: number): number => {
      const store = new KvStore();
      for (let i = 0; i < count; i++) {
        store.apply([OpKind.put, i % gap === 0 ? `a/${i % 100}` : "b", "v".repeat(1000)], BY);
      }
      void watch(store, "a/", 1);
      return store.history.steps;
    };
    expect(stepsOfPage(100_000)).toBe(stepsOfPage(40_000));
  },
);
