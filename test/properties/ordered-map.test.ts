import * as fc from "fast-check";
import { expect, test } from "vitest";

import { OrderedMap, type SortedItems } from "../../kvraft/store/ordered-map.js";
import { holds } from "./property.js";

interface Item {
  readonly key: string;
  value: number;
  modified: number;
}

/** Enough keys to fill several blocks. */
const KEYS = 1000;
const keyOf = (i: number): string => `k${(i * 7919) % KEYS}`;

/** Each step works on neighbours in an order that is not that of the keys. */
const step = fc.record({
  kind: fc.constantFrom("write", "write", "write", "delete", "copy", "drop"),
  start: fc.nat(KEYS - 1),
  count: fc.oneof(fc.constant(1), fc.nat(KEYS)),
  stride: fc.constantFrom(1, 379),
});

class Pair {
  readonly map = new OrderedMap<Item>();
  readonly model = new Map<string, number>();
  readonly copies: { readonly copy: SortedItems<Item>; readonly model: ReadonlyMap<string, number> }[] = [];
  now = 0;

  write(key: string): void {
    const modified = ++this.now;
    this.model.set(key, modified);
    const found = this.map.get(key);
    if (found === undefined) return this.map.add({ key, value: modified, modified });
    const item = this.map.own(found);
    item.value = item.modified = modified;
  }

  delete(key: string): void {
    const item = this.map.get(key);
    this.model.delete(key);
    if (item !== undefined) this.map.delete(item);
    this.now++;
  }

  copy(): void {
    this.copies.push({ copy: this.map.copy(this.now), model: new Map(this.model) });
  }
}

const inOrder = (model: ReadonlyMap<string, number>, from = ""): [string, number][] =>
  [...model].filter(([key]) => key >= from).sort(([a], [b]) => (a < b ? -1 : 1));
const rowsOf = (items: SortedItems<Item>, from?: string): [string, number][] =>
  Array.from(items.from(from), ({ key, value }) => [key, value]);

test("an ordered map holds what a Map holds, in order, and its copies never change", () => {
  holds(
    fc.property(fc.array(step, { minLength: 1, maxLength: 15 }), fc.nat(KEYS), (steps, from) => {
      const pair = new Pair();
      for (const { kind, start, count, stride } of steps) {
        if (kind === "copy") pair.copy();
        else if (kind === "drop") pair.copies.shift();
        else for (let i = 0; i < count; i++) pair[kind](keyOf(start + i * stride));
        expect(pair.map.size).toBe(pair.model.size);
      }
      const all = [{ copy: pair.map, model: pair.model }, ...pair.copies];
      for (const { copy, model } of all) {
        expect(copy.size).toBe(model.size);
        expect(rowsOf(copy)).toEqual(inOrder(model));
        expect(rowsOf(copy, `k${from}`)).toEqual(inOrder(model, `k${from}`));
      }
      const keys = Array.from({ length: KEYS }, (_, i) => keyOf(i));
      expect(keys.map((key) => pair.map.get(key)?.value)).toEqual(keys.map((key) => pair.model.get(key)));
    }),
    150,
  );
});
