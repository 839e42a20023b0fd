// The store keeps keys as bytes, and changes from UTF-16 order to byte order when the cluster version rises.
import { expect, test } from "vitest";

import { KvStore, OpKind } from "../../kvraft/index.js";
import { rebasedSnapshot } from "../../kvraft/internal.js";
import { decode, Internal } from "../../runtime/index.js";
import { SMALL } from "../harness/runner/size.js";
import { chunksOf, contextOf, etcdPut, restored, sizedTests } from "./byte-keys.shared.js";

const V1 = contextOf(1);
const V2 = contextOf(2);
const keysOf = (store: KvStore): string[] => Array.from(store.entries(), ({ key }) => key);

test("the upgrade keeps dedicated and large leases, wait queues, and a snapshot that is being read", () => {
  const store = new KvStore();
  store[Internal.hooks].onWork = () => {};
  store.apply([OpKind.grant, 1, 1000], V1);
  for (let i = 0; i < 2048; i++) store.apply([OpKind.put, `，${i}`, "", 1], V1);
  store.apply([OpKind.putFor, "locks/，/a", "", 2, 1000, "locks/，/"], V1);
  for (let i = 0; i < 600; i++) store.apply([OpKind.put, `gone/，${i}`, ""], V1);
  store.apply([OpKind.deleteRange, "gone/", "", ""], V1);
  const before = chunksOf(store.snapshot());
  const pending = store.snapshot();
  store.onRules(2);
  expect(store.apply([OpKind.putFor, "locks/，/b", "", 3, 1000, "locks/，/"], V2)).toEqual([store.revision, 1]);
  expect([store.leases.get(1)?.keyCount, store.leases.get(2)?.keys]).toEqual([2048, new Set(["locks/，/a"])]);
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

test("the public views of a store show lease ids as numbers", () => {
  const store = new KvStore();
  store.apply([OpKind.etcdGrant, 2n ** 60n, 1000, ""], V2);
  store.apply(etcdPut("a", 2n ** 60n), V2);
  const [item] = [...store.entries()];
  const [row] = store.leases.rows();
  const [pair] = [...store.leases.all()];
  expect([item?.lease, row?.[0], pair?.[0], pair?.[1].id]).toEqual([2 ** 60, 2 ** 60, 2 ** 60, 2n ** 60n]);
});

sizedTests(SMALL);
