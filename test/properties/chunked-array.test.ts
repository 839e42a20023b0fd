import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ChunkedArray } from "../../runtime/index.js";

// Pieces hold 1,024 places: steps of that size cross their borders from both sides.
const step = fc.oneof(fc.integer({ min: 0, max: 4 }), fc.integer({ min: 1020, max: 1030 }), fc.nat(3000));
const change = fc.tuple(fc.constantFrom("fill", "set", "drop", "cut", "clear"), step);

test("a tail holds what a map of its indexes would hold", () => {
  fc.assert(
    fc.property(fc.nat(5000), fc.array(change, { maxLength: 12 }), (base, changes) => {
      const tail = new ChunkedArray<number>(base);
      const model = new Map<number, number>();
      let value = 0;
      const set = (index: number) => {
        tail.set(index, ++value);
        model.set(index, value);
      };
      for (const [kind, by] of changes) {
        const { base: from, last } = tail;
        if (kind === "fill") for (let i = 1; i <= by; i++) set(last + i);
        if (kind === "set") set(from + 1 + by);
        if (kind === "drop") tail.drop(from + by);
        if (kind === "cut") tail.cut(last + 1 - by);
        if (kind === "clear") tail.clear(from + by);
        for (const index of model.keys()) {
          const isGone = kind === "drop" ? index <= from + by : kind === "cut" ? index > last - by : kind === "clear";
          if (isGone) model.delete(index);
        }
        const there = tail.slice(0, Infinity);
        expect(new Map([...there.entries()].flatMap(([i, v]) => (v ? [[tail.base + 1 + i, v]] : [])))).toEqual(model);
        for (const index of [0, tail.base, tail.last + 1, tail.last + 2 ** 32]) expect(tail.at(index)).toBeUndefined();
      }
    }),
  );
});
