// @module-tag slow

import { deepStrictEqual } from "node:assert";

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { ITEM_RECORD } from "../../kvraft/store/items/item-record.js";
import { sizeOf, type Item } from "../../kvraft/store/items/items.js";
import { PriorityList } from "../../kvraft/store/tree/priority-list.js";
import { readPage, savedPages } from "../../kvraft/store/tree/saved-pages.js";
import type { SortedItems } from "../../kvraft/store/tree/sorted-items.js";
import { SortedList } from "../../kvraft/store/tree/sorted-list.js";
import { bisect } from "../../runtime/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { holds } from "./property.js";

/** With the longest packed values, these keys fill a tree of three levels. */
const KEYS = 3000;
const SUFFIXES = ["\0", "\xff", "\u01ee", "x".repeat(506), "x".repeat(600)];
const keyOf = (i: number): string =>
  i % KEYS === 0 ? "" : `k/${String(i % KEYS).padStart(4, "0")}${SUFFIXES[(i % KEYS) % 41] ?? ""}`;
const VALUES = ["", "v", "é€😀".repeat(9), "\ud800", new Uint8Array(70).fill(0xff)];
const LONG_VALUES = [300, 1000, 1023, 1024].map((length) => "x".repeat(length));

const step = fc.record({
  kind: fc.constantFrom("write", "write", "write", "write", "delete", "delete", "cut", "pop", "freeze", "reload"),
  start: fc.nat(KEYS - 1),
  count: fc.oneof(fc.constantFrom(1, KEYS), fc.nat(KEYS)),
  stride: fc.constantFrom(1, 379, KEYS - 1),
  value: fc.oneof(fc.constantFrom(...VALUES), fc.constantFrom(...LONG_VALUES)),
  lease: fc.constantFrom(0, 7, -7, 2 ** 53 - 1, 2n ** 63n - 1n, -(2n ** 63n)),
});

const isIn = (from: string, to: string) => (item: Item) => item.key >= from && (to === "" || item.key < to);

/** A tree and a plain sorted array that get the same changes. */
class Pair {
  list = new SortedList(ITEM_RECORD);
  model: Item[] = [];
  readonly views: [SortedItems<Item>, Item[]][] = [];
  /** The times cross the size at which a varint needs another byte. */
  now = 2 ** 28 - KEYS;

  write(key: string, value: Item["value"], lease: Item["lease"]): void {
    const [at, old] = this.#find(key);
    const version = (old?.version ?? 0) + 1 + (++this.now % 1009);
    const item = { key, value, bytes: sizeOf(value), version, base: 3, created: 2 ** 52, modified: this.now, lease };
    this.model.splice(at, old ? 1 : 0, item);
    this.list.add(item);
  }

  delete(key: string): void {
    const [at, old] = this.#find(key);
    if (old) this.model.splice(at, 1);
    this.list.deleteKey(key);
  }

  cut(from: string, to: string): void {
    const removed = this.model.filter(isIn(from, to));
    if (removed.length === 0) return;
    this.model.splice(this.#find(from)[0], removed.length);
    this.views.push([this.list.cut(from, to), removed]);
  }

  pop(): void {
    const items = this.list.pop();
    deepStrictEqual(items, this.model.splice(this.model.length - Math.max(1, items.length)));
  }

  freeze(): void {
    this.views.push([this.list.freeze(), this.model.slice()]);
  }

  reload(): void {
    const pages = savedPages(this.list.leaves(), 50_000);
    this.list = new SortedList(ITEM_RECORD);
    for (const { records, objects } of pages) {
      this.list.append(readPage(new Uint8Array(records), () => {}));
      for (const item of objects) this.list.add(item);
    }
  }

  #find(key: string): [number, Item | undefined] {
    const at = bisect(0, this.model.length, (i) => this.model[i]!.key >= key);
    return [at, this.model[at]?.key === key ? this.model[at] : undefined];
  }
}

function expectSame(items: SortedItems<Item>, model: Item[], from: string, to: string): void {
  const keysOf = (some: Iterable<Item>) => Array.from(some, ({ key }) => key);
  const inRange = model.filter(isIn(from, to));
  const time = model[model.length >> 1]?.modified ?? 0;
  deepStrictEqual([...items.from()], model);
  deepStrictEqual(keysOf(items.from(from)), keysOf(model.filter(isIn(from, ""))));
  deepStrictEqual(keysOf(items.below(to)), keysOf(model.filter(isIn("", to))).reverse());
  deepStrictEqual(keysOf(items.modifiedAfter(time, from, to)), keysOf(inRange.filter((item) => item.modified > time)));
  expect([items.size, items.countIn(from, to), items.last]).toEqual([model.length, inRange.length, model.at(-1)]);
  expect(items.maxVersion).toBe(Math.max(0, ...model.map(({ version }) => version)));
  expect(items.boundAfter(from, 1)).toBe(model.filter(isIn(from, ""))[128]?.key ?? "");
  expect(model.filter(({ key, modified }) => items.find(key)?.modified !== modified)).toEqual([]);
  expect(items.find(from)).toEqual(model.find(({ key }) => key === from));
}

test("the tree holds what a sorted array holds, and its views never change", () => {
  const steps = fc.array(step, { minLength: 1, maxLength: 20, size: "max" });
  holds(
    fc.property(steps, fc.nat(KEYS), fc.nat(KEYS), (all, from, to) => {
      const pair = new Pair();
      for (const { kind, start, count, stride, value, lease } of all) {
        if (kind === "cut") {
          pair.cut(keyOf(start), keyOf(Math.min(start + count, KEYS)));
        } else if (kind !== "write" && kind !== "delete") {
          pair[kind]();
        } else {
          for (let i = 0; i < count; i++) pair[kind](keyOf(start + i * stride), value, lease);
        }
        expect(pair.list.size).toBe(pair.model.length);
      }
      for (const [items, model] of [[pair.list, pair.model] as const, ...pair.views]) {
        expectSame(items, model, keyOf(from), keyOf(to));
      }
    }),
    byDepth(30, 100),
  );
});

test("a priority list offers each item that is heavy enough, also after its weights have changed", () => {
  holds(
    fc.property(fc.nat(1009), fc.nat(1009), fc.constantFrom(1, 379), (minWeight, bonus, stride) => {
      let oddBonus = 0;
      const weigh = (version: number, modified: number) => version + (modified % 2) * oddBonus;
      const pair = new Pair();
      const list = (pair.list = new PriorityList(ITEM_RECORD, weigh));
      for (let i = 0; i < KEYS; i++) pair.write(keyOf(i * stride), LONG_VALUES[i % 4]!, 0);
      oddBonus = bonus;
      for (let key = list.reweigh(""), i = 0; key !== undefined; key = list.reweigh(key)) pair.delete(keyOf(i++));
      const taken = new Set<string>();
      while (list.maxWeight >= minWeight) list.takeHeaviest(minWeight, ({ key }) => Boolean(taken.add(key)));
      const heavy = pair.model.filter(({ version, modified }) => weigh(version, modified) >= minWeight);
      expect([...taken].sort()).toEqual(heavy.map(({ key }) => key));
    }),
    20,
  );
});
