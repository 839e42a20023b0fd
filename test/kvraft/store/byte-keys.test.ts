// @module-tag slow

// The store keeps keys as bytes, and changes from UTF-16 order to byte order when the cluster version rises.

import { expect, test } from "vitest";

import type { ChangeRow, ChangesResult, ListResult, RevisionRow, Span } from "../../../kvraft/commands.js";
import { keyFromBytes, keyToBytes, KvStore, OpKind, type WriteOp, rebasedSnapshot } from "../../../kvraft/internal.js";
import { changesFrom } from "../../../kvraft/store/reads.js";
import { decode, SeededRandom } from "../../../runtime/index.js";
import { randomKey, randomKeyQuery, randomKeyWrites } from "../../harness/random-keys.js";
import { cases, SEED, seedsOf } from "../../harness/runner/depth.js";
import { chunksOf, contextOf, etcdPut, restored } from "../snapshots.js";
import { keysOfLease } from "../../harness/leases.js";

const V1 = contextOf(1);
const V2 = contextOf(2);
const keysOf = (store: KvStore): string[] => Array.from(store.entries(), ({ key }) => key);

test("the upgrade keeps dedicated and large leases, wait queues, and a snapshot that is being read", () => {
  const store = new KvStore();
  store.hooks.onWork = () => {};
  store.apply([OpKind.grant, 1, 1000], V1);
  for (let i = 0; i < 2048; i++) store.apply([OpKind.put, `，${i}`, "", 1], V1);
  store.apply([OpKind.putFor, "locks/，/a", "", 2, 1000, "locks/，/"], V1);
  for (let i = 0; i < 600; i++) store.apply([OpKind.put, `gone/，${i}`, ""], V1);
  store.apply([OpKind.deleteRange, "gone/", "", ""], V1);
  const before = chunksOf(store.snapshot());
  const pending = store.snapshot();
  store.onRules(2);
  expect(store.apply([OpKind.putFor, "locks/，/b", "", 3, 1000, "locks/，/"], V2)).toEqual([store.revision, 1]);
  expect([store.leases.get(1)?.keyCount, keysOfLease(store.leases.get(2))]).toEqual([2048, ["locks/，/a"]]);
  for (const lease of [1, 2]) store.apply([OpKind.revoke, lease], V2);
  expect(keysOf(store)).toEqual(["locks/，/b"]);
  expect(Buffer.concat(chunksOf(pending)).equals(Buffer.concat(before))).toBe(true);
});

test("the upgrade replaces only the items whose form changes", () => {
  const store = new KvStore();
  for (const key of ["a", "é", "😀", "，"]) store.apply([OpKind.put, key, "x".repeat(1024)], V1);
  // An item with a long value is an object, and so has an identity.
  const before = new Set(store.view.items.from());
  expect(keysOf(store)).toEqual(["a", "é", "😀", "，"]);
  store.onRules(2);
  expect(keysOf(store)).toEqual(["a", "é", "，", "😀"]);
  expect(Array.from(store.view.items.from(), (item) => before.has(item))).toEqual([true, true, false, true]);
});

test("snapshots and rebased backups hold UTF-8 keys as text and other keys as bytes", () => {
  const store = new KvStore(0);
  store.apply([OpKind.put, "é，😀", ""], V2);
  for (const key of ["\xf4\x8f\xbb\xbf", "\xff"]) store.apply(etcdPut(key), V2);
  const cells = decode(chunksOf(store.snapshot())[1]!) as unknown[];
  expect([cells[1], cells[8], [...(cells[15] as Uint8Array)]]).toEqual(["é，😀", "\u{10feff}", [0xff]]);
  expect(keysOf(restored(store.snapshot()))).toEqual(keysOf(store));
  expect(keysOf(restored(rebasedSnapshot(store, 100, new Set(["é，😀"]))))).toEqual(keysOf(store).slice(1));
});

test("a rebased backup of cluster version 1 keeps its order until the upgrade", () => {
  const store = new KvStore();
  for (const key of ["，", "😀", "\u{10fe80}"]) store.apply([OpKind.put, key, ""], V1);
  const copy = restored(rebasedSnapshot(store, 100, new Set()));
  expect(keysOf(copy)).toEqual(["😀", "\u{10fe80}", "，"]);
  copy.onRules(2);
  expect(keysOf(copy)).toEqual(["\u{10fe80}", "，", "😀"]);
});

test("the entries of a store show a lease's id as a number, and the lease keeps it exact", () => {
  const store = new KvStore();
  store.apply([OpKind.etcdGrant, 2n ** 60n, 1000, ""], V2);
  store.apply(etcdPut("a", 2n ** 60n), V2);
  const [item] = [...store.entries()];
  const [lease] = store.leases.each();
  expect([item?.lease, lease?.id]).toEqual([2 ** 60, 2n ** 60n]);
});

test("text and bytes convert one to one, and ordinary text is its UTF-8", () => {
  const random = new SeededRandom(SEED);
  const escaped = (bytes: Iterable<number>): string =>
    Array.from(bytes, (byte) => String.fromCodePoint(0x10fe00 + byte)).join("");
  const nested = escaped(Buffer.from(escaped([0xff])));
  const texts = ["a", "\ufeff", "\ufffd", "é", "😀", nested, escaped(Buffer.from(nested))];
  texts.push(...[0x80, 0xa9, 0xc3, 0xed, 0xa0, 0xf4, 0xff].map((byte) => escaped([byte])));
  const pieces = [
    ...texts.map((text) => [...Buffer.from(text)]),
    [0xc0, 0x80],
    [0xed, 0xa0, 0x80],
    [0xf4, 0x90, 0x80, 0x80],
  ];
  pieces.push([0xe0, 0x80, 0x80], [0xf0, 0x9f], [0x80], [0xc3], [0xff]);
  const some = <T>(list: T[]): T[] =>
    Array.from({ length: random.int(0, 4) }, () => list[random.int(0, list.length - 1)]!);
  for (let i = 0; i < 8000; i++) {
    const text = some(texts).join("");
    const bytes = some(pieces).flat();
    expect(keyFromBytes(keyToBytes(text))).toBe(text);
    expect(keyToBytes(keyFromBytes(Uint8Array.from(bytes))).join()).toBe(bytes.join());
  }
  expect(keyToBytes("é\uffff\u{10ffff}")).toEqual(new TextEncoder().encode("é\uffff\u{10ffff}"));
  expect(keyFromBytes(Uint8Array.of(0x61, 0xff, 0xc3, 0xa9, 0xc3))).toBe("a\u{10feff}é\u{10fec3}");
  expect(() => keyToBytes("\ud800")).toThrow("well-formed");
  expect(() => keyFromBytes("a" as never)).toThrow("Uint8Array");
});

/**
 * Returns a string that compares as the key does. It shares no code with the store, and knows only the escapes of
 * `randomKey`.
 */
function sortKeyOf(key: string, rules: number): string {
  if (rules < 2) return key;
  const hex = Buffer.from(key).toString("hex");
  return hex.replaceAll("f48fba80", "80").replaceAll("f48fbbbf", "ff");
}

/** A store as a plain map, with a log of all changes. */
class Model {
  rules = 1;
  revision = 0;
  readonly items = new Map<string, { value: string; lease: number }>();
  readonly leases = new Set<number>();
  readonly log: [revision: number, key: string, value: string | null][] = [];

  select(keys: Iterable<string>, span: Span): string[] {
    const [prefix, from, to] = span.map((text) => sortKeyOf(text, this.rules)) as [string, string, string];
    const all = [...keys]
      .filter((key) => key.startsWith(span[0]))
      .map((key) => [sortKeyOf(key, this.rules), key] as const);
    const inSpan = all.filter(([key]) => key >= prefix && key >= from && (to === "" || key < to));
    return inSpan.sort(([a], [b]) => (a < b ? -1 : 1)).map(([, key]) => key);
  }

  list(span: Span, at: number): [string, string | null | undefined][] {
    const state = new Map(this.log.filter(([revision]) => revision <= at).map(([, key, value]) => [key, value]));
    const keys = [...state.keys()].filter((key) => state.get(key) !== null);
    return this.select(keys, span).map((key) => [key, state.get(key)]);
  }

  apply(op: WriteOp): void {
    const { items, leases } = this;
    const old = items.get(op[1] as string);
    if (op[0] === OpKind.put && (op[3] === undefined || leases.has(op[3]))) {
      this.put(op[1], op[2] as string, op[3]);
    } else if (op[0] === OpKind.putFor) {
      this.put(op[1], "own", op[3]);
    } else if (op[0] === OpKind.append) {
      this.put(op[1], `${old?.value ?? ""}+`, old?.lease);
    } else if (op[0] === OpKind.delete) {
      this.#delete(old === undefined ? [] : [op[1]]);
    } else if (op[0] === OpKind.deleteRange) {
      this.#delete(this.select(items.keys(), [op[1], op[2], op[3]]));
    } else if (op[0] === OpKind.transaction && !items.has(op[1][0]![0])) {
      this.put(op[1][0]![0], "new");
    } else if (op[0] === OpKind.grant) {
      leases.add(op[1]);
    } else if (op[0] === OpKind.revoke && leases.delete(op[1])) {
      const keys = [...items.keys()].filter((key) => items.get(key)!.lease === op[1]);
      this.#delete(this.select(keys, ["", "", ""]));
    }
  }

  put(key: string, value: string, lease = 0): void {
    this.items.set(key, { value, lease });
    this.log.push([++this.revision, key, value]);
  }

  #delete(keys: string[]): void {
    if (keys.length > 0) this.revision++;
    for (const key of keys) if (this.items.delete(key)) this.log.push([this.revision, key, null]);
  }
}

const flat = (page: readonly RevisionRow[]): unknown[] =>
  page.flatMap(([revision, ...rows]) => rows.map((row: ChangeRow) => [revision, row[0], row[1] ?? null]));

function historyOf(store: KvStore, prefix: string, from = 1): RevisionRow[] {
  const [next, page] = changesFrom(store.view, prefix, from) as ChangesResult;
  return next > store.revision ? [...page] : [...page, ...historyOf(store, prefix, next)];
}

test.each(seedsOf(cases(8)))("the store follows a model across the upgrade (seed %i)", (seed) => {
  const random = new SeededRandom(seed);
  const model = new Model();
  // The first store never collects its garbage. The second is often replaced by its own snapshot.
  const stores = [new KvStore(), new KvStore()];
  stores[0]!.hooks.onWork = () => {};
  const watches = ["", "，", "😀", "\u{10feff}"].map((prefix) => {
    const seen: RevisionRow[] = [];
    stores[0]!.fanout.add({
      prefix,
      next: 1,
      onChanges: (changes) => void seen.push(changes),
      onTooLarge: () => {},
    });
    return { prefix, seen };
  });
  for (let round = 0; round < 300; round++) {
    if (round === 150) model.rules = 2;
    if (round === 150) for (const store of stores) store.onRules(2);
    const apply = (op: WriteOp): void => {
      const [one, other] = stores.map((store) => JSON.stringify(store.apply(op, contextOf(model.rules))));
      expect(one).toBe(other);
    };
    for (const op of randomKeyWrites(random)) {
      apply(op);
      model.apply(op);
    }
    if (model.rules === 2 && round % 10 === 0) {
      const key = `${randomKey(random)}x`;
      apply(etcdPut(Buffer.from(sortKeyOf(key, 2), "hex").toString("latin1")));
      model.put(key, "etcd");
    }
    const query = randomKeyQuery(random, model.revision);
    const expected = model.list([query[1], query[2], query[3]], query[6] || model.revision).slice(0, query[4]);
    for (const store of stores) {
      expect((store.query(query) as ListResult)[1].map((row) => row.slice(0, 2))).toEqual(expected);
    }
    if (round % 70 === 69) stores[1] = restored(stores[1]!.snapshot());
  }
  const changesUnder = (prefix: string): unknown[] => model.log.filter(([, key]) => key.startsWith(prefix));
  for (const { prefix, seen } of watches) {
    expect(flat(seen)).toEqual(changesUnder(prefix));
    for (const store of stores) expect(flat(historyOf(store, prefix))).toEqual(changesUnder(prefix));
  }
  for (const store of stores) while (store.work());
  const own = [...model.items.values()].filter(({ lease }) => lease > 3).length;
  for (const store of stores) {
    expect([store.leases.size, store.bytes]).toEqual([model.leases.size + own, stores[1]!.bytes]);
  }
});
