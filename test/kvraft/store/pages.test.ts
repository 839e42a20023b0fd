// @module-tag slow
// What packed pages promise beyond the results of commands: memory, privacy of deleted values, and snapshots that are
// validated.
import { describe, expect, test, vi } from "vitest";

import { Refused } from "../../../kvraft/commands.js";
import { KvStore, OpKind, type WriteOp } from "../../../kvraft/internal.js";
import { sizeOf } from "../../../kvraft/store/items/items.js";
import { ChunkKind } from "../../../kvraft/store/snapshots/store-snapshot.js";
import { decode, encode, SeededRandom } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { FIRST_SEEDS, FIXED_SEED } from "../../harness/runner/depth.js";
import { stamped, stampedStore } from "../../harness/stamped-store.js";
import { chunksOf, restored } from "../snapshots.js";
import { keysOfLease, leaseRowsOf } from "../../harness/leases.js";

const keyOf = (i: number): string => `key/${(Math.imul(i, 2654435761) >>> 0).toString(16)}`;
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const digestOf = (store: KvStore): string => Buffer.concat(chunksOf(store.canonicalSnapshot())).toString("base64");
const kindsOf = (chunks: Iterable<Uint8Array>) =>
  new Set(chunksOf(chunks).map((chunk) => (decode(chunk) as number[])[0]));
const pageBytesOf = (store: KvStore): number =>
  [...store.view.items.all.leaves()].reduce((sum, { bytes }) => sum + bytes.length, 0);

/** Keys of every kind: short and long, text and bytes, with a TTL, with a shared lease, and locks. */
function mixedWrites(count: number): WriteOp[] {
  const kinds = (i: number): WriteOp[] => [
    [OpKind.put, keyOf(i), "é€😀"],
    [OpKind.put, keyOf(i), Uint8Array.of(i, 0xff), 1],
    [OpKind.putFor, keyOf(i), "session", 2 ** 51 + i, 1000 + i],
    [OpKind.putFor, keyOf(i), "x".repeat(1500), 2 ** 51 + i, 1000],
    [OpKind.putFor, keyOf(i).padEnd(600), "", 2 ** 51 + i, 1000],
    [OpKind.putFor, `locks/${i}/a`, "", 2 ** 51 + i, 1000, `locks/${i}/`],
  ];
  return [[OpKind.grant, 1, 1000], ...range(count).map((i) => kinds(i)[i % 6]!)];
}

describe("memory", () => {
  test.each([0, 100, 1000])("pages with values of %i bytes stay near the count, and shrink after deletes", (bytes) => {
    const { store, apply } = stampedStore();
    for (const i of range(5000)) apply([OpKind.put, keyOf(i), "x".repeat(bytes)]);
    expect(pageBytesOf(store)).toBeLessThan(1.1 * store.bytes);
    for (const i of range(5000)) if (i % 50 > 0) apply([OpKind.delete, keyOf(i)]);
    expect(pageBytesOf(store)).toBeLessThan(1.8 * store.bytes);
    apply([OpKind.deleteRange, "", "", ""]);
    expect(pageBytesOf(store)).toBe(0);
  });

  test.each([2, 3, 4])("an overwritten key counts as much as a new one, at cluster version %i", (rules) => {
    const countsAfter = (...puts: WriteOp[]): number[] => {
      const store = new KvStore();
      for (const op of [[OpKind.grant, 1, 1000] as const, ...puts]) store.apply(op, { rules, limits: NO_LIMITS });
      return [store.bytes, store.heapBytes];
    };
    const puts = [100, 2000]
      .flatMap((size) => ["x".repeat(size), "€".padEnd(size), "€".padEnd(size - 2), new Uint8Array(size)])
      .flatMap((value): WriteOp[] => [
        [OpKind.put, "k", value],
        [OpKind.put, "k", value, 1],
      ]);
    for (const first of puts) {
      for (const second of puts) expect(countsAfter(first, second)).toEqual(countsAfter(second));
    }
  });

  test("replacedBytes bounds the pages that only a view keeps alive", () => {
    const { store, apply } = stampedStore();
    const { items } = store.view;
    for (const i of range(3000)) apply([OpKind.put, keyOf(i), "x".repeat(100)]);
    const held = new Set(Array.from(items.copy().all.leaves(), ({ bytes }) => bytes));
    const before = items.replacedBytes;
    for (const i of range(600)) apply([OpKind.put, keyOf(i), "y".repeat(100)]);
    for (const { bytes } of items.all.leaves()) held.delete(bytes);
    expect(held.size).toBeGreaterThan(0);
    expect(items.replacedBytes - before).toBeGreaterThanOrEqual(Buffer.concat([...held]).length);
  });

  test("a full heap refuses to replace a packed TTL with one that is an object", () => {
    const { store, apply } = stampedStore();
    for (const i of range(10)) apply([OpKind.putFor, keyOf(i), "session", 100 + i, 1000]);
    // A leader that ignores downtime does not stamp its writes.
    const touch = (i: number, lease: number): WriteOp => [OpKind.touch, keyOf(i), lease, 1000];
    store.apply(touch(0, 1), { rules: 4, limits: NO_LIMITS });
    const { heapBytes, revision } = store;
    const full = { rules: 4, limits: { ...NO_LIMITS, heapBytes } };
    expect(store.apply(touch(1, 2), full)).toEqual([Refused.stateBytes, heapBytes + 280, heapBytes]);
    expect(store.apply(touch(0, 3), full)).toBe(revision + 1);
    expect(store.apply(stamped(touch(1, 4), 20), full)).toBe(revision + 2);
    expect(store.heapBytes).toBe(heapBytes);
  });

  test.each(
    mixedWrites(6)
      .slice(1)
      .map((op, i) => [i, op] as const),
  )("the upgrade does not make a key of kind %i count as more", (_, op) => {
    const { store, apply } = stampedStore(3);
    apply([OpKind.grant, 1, 1000]);
    apply(op);
    const { bytes, heapBytes } = store;
    store.onRules(4);
    expect(store.size).toBe(1);
    expect(store.bytes).toBeLessThanOrEqual(bytes);
    expect(store.heapBytes).toBeLessThanOrEqual(heapBytes);
  });
});

test("a lookup by fingerprint gives the result of a binary search, and rarely needs one", () => {
  const { store, apply } = stampedStore();
  // The last keys end alike, so they have the same fingerprint.
  const alike = range(20).map((i): WriteOp => [OpKind.put, `key/${i}/${"x".repeat(60)}`, ""]);
  const deletes = range(200).map((i): WriteOp => [OpKind.delete, keyOf(3 * i)]);
  for (const op of [...mixedWrites(1000), ...alike, ...deletes]) apply(op);
  let searches = 0;
  for (const leaf of store.view.items.all.leaves()) {
    const search = vi.spyOn(leaf, "search");
    const keys = range(leaf.size).map((index) => leaf.keyAt(index));
    expect(keys.map((key) => leaf.find(key))).toEqual(range(leaf.size));
    searches += search.mock.calls.filter(([key]) => !key.endsWith(" ")).length;
    expect(keys.map((key) => leaf.find(`${key}\0`))).toEqual(range(leaf.size).map((index) => ~(index + 1)));
  }
  expect(searches).toBeLessThan(40);
});

test("a value that a caller holds is a copy, and no snapshot has a deleted one", () => {
  const { store, apply } = stampedStore();
  for (const i of range(500)) apply([OpKind.put, keyOf(i), Buffer.from("a long secret")]);
  const [held] = store.query(keyOf(1)) as [Uint8Array, number];
  for (const i of range(500)) apply(i % 2 === 0 ? [OpKind.delete, keyOf(i)] : [OpKind.put, keyOf(i), "new"]);
  expect(Buffer.from(held.buffer).toString()).toBe("a long secret");
  expect(Buffer.concat(chunksOf(store.snapshot())).includes("secret")).toBe(false);
});

describe("snapshots", () => {
  test.each<[string, WriteOp[], pages: number]>([
    ["keys of every kind", [], 2],
    ["a TTL with a second key", [[OpKind.put, "second", "", 2 ** 51 + 2]], 1],
    ["keys that await collection", [[OpKind.deleteRange, "key/", "key/8", ""]], 0],
  ])("restore %s", (_, further, pages) => {
    const { store, apply } = stampedStore();
    store.hooks.onWork = () => {};
    for (const op of [...mixedWrites(3000), ...further]) apply(op);
    const kinds = kindsOf(store.snapshot());
    expect([ChunkKind.itemPage, ChunkKind.ttlPage].filter((kind) => kinds.has(kind))).toHaveLength(pages);
    const copy = restored(store.snapshot());
    copy.onRules(4);
    store.collectAll();
    const factsOf = (each: KvStore) => ({
      counts: [each.bytes, each.heapBytes, each.leases.ttlClock.leaseCount, each.leases.packed.nextEndMs],
      keys: leaseRowsOf(each).map(([id]) => keysOfLease(each.leases.get(id))),
      queue: each.queues.keysOf("locks/5/"),
      digest: digestOf(each),
    });
    expect(factsOf(copy)).toEqual(factsOf(store));
  });

  test("have no pages below cluster version 4, or for a shard that moves", () => {
    const { store, apply } = stampedStore(3);
    for (const op of mixedWrites(12)) apply(op);
    const rows = new Set([3, ChunkKind.timedLeases, ChunkKind.basedItems]);
    expect(kindsOf(store.snapshot())).toEqual(rows);
    store.onRules(4);
    expect(kindsOf(store.snapshotWith(0))).toEqual(rows);
  });

  test.each(FIRST_SEEDS.flatMap((seed) => [["itemPage", seed] as const, ["ttlPage", seed] as const]))(
    "a fuzzed %s is refused, or gives a store that works (seed %i)",
    (name, seed) => {
      const { store, apply } = stampedStore();
      for (const op of mixedWrites(30)) apply(op);
      const chunks = chunksOf(store.snapshot());
      const page = chunks.find((chunk) => (decode(chunk) as number[])[0] === ChunkKind[name])!;
      expect(() => restored([chunks[0]!, page, page])).toThrow("not above those of the page before");
      expect(() => restored([page])).toThrow("header is missing");
      const random = new SeededRandom(seed);
      const runs = 1000;
      let refused = 0;
      for (let run = 0; run < runs; run++) {
        const [kind, records] = decode(page) as [number, Uint8Array];
        const at = random.int(0, records.length - 1);
        records.fill([0, 0x80, 0xff, random.int(0, 255)][run % 4]!, at, at + (run % 3 === 0 ? random.int(1, 12) : 1));
        let fuzzed: KvStore;
        try {
          fuzzed = restored([chunks[0]!, encode([kind, run % 7 === 0 ? records.subarray(0, at) : records])]);
        } catch (error) {
          expect(String(error)).toContain("a page of keys is damaged");
          refused++;
          continue;
        }
        const { items, leases } = fuzzed.view;
        expect([...items.from()].every(({ key, value }) => items.get(key)?.bytes === sizeOf(value))).toBe(true);
        expect([...leases.each()].every(({ id }) => leases.get(id)?.id === id)).toBe(true);
        expect(digestOf(restored(fuzzed.snapshot()))).toBe(digestOf(fuzzed));
      }
      if (seed === FIXED_SEED) expect(Math.min(refused, runs - refused)).toBeGreaterThan(runs / 10);
    },
  );
});
