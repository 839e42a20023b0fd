// @module-tag slow

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ChunkedArray } from "../../runtime/index.js";
import { holds } from "./property.js";

// A chunk has 1,024 slots, so steps of about that size cross chunk boundaries in both directions.
const step = fc.oneof(fc.integer({ min: 0, max: 4 }), fc.integer({ min: 1020, max: 1030 }), fc.nat(3000));
const change = fc.tuple(fc.constantFrom("fill", "set", "drop", "cut", "clear"), step);

test("a ChunkedArray behaves like a Map from index to value", () => {
  holds(
    fc.property(fc.nat(5000), fc.array(change, { maxLength: 12 }), (base, changes) => {
      const array = new ChunkedArray<number>(base);
      const model = new Map<number, number>();
      let value = 0;
      const set = (index: number) => {
        array.set(index, ++value);
        model.set(index, value);
      };
      for (const [kind, by] of changes) {
        const { base: from, last } = array;
        if (kind === "fill") for (let i = 1; i <= by; i++) set(last + i);
        if (kind === "set") set(from + 1 + by);
        if (kind === "drop") array.drop(from + by);
        if (kind === "cut") array.cut(last + 1 - by);
        if (kind === "clear") array.clear(from + by);
        for (const index of model.keys()) {
          const isGone = kind === "drop" ? index <= from + by : kind === "cut" ? index > last - by : kind === "clear";
          if (isGone) model.delete(index);
        }
        const there = array.slice(0, Infinity);
        expect(new Map([...there.entries()].flatMap(([i, v]) => (v ? [[array.base + 1 + i, v]] : [])))).toEqual(model);
        for (const index of [0, array.base, array.last + 1, array.last + 2 ** 32]) {
          expect(array.at(index)).toBeUndefined();
        }
      }
    }),
    100,
  );
});
