// @module-tag quick

import { expect, test } from "vitest";

test("toEqual finds equal bytes equal without iterating over them", () => {
  class Uniterable extends Uint8Array {
    [Symbol.iterator]() {
      throw new Error("iterated");
    }
  }
  expect({ bytes: new Uniterable([1, 2]) }).toEqual({ bytes: new Uniterable([1, 2]) });
});

test.each([
  ["another byte", Uint8Array.of(1, 3)],
  ["another length", Uint8Array.of(1, 2, 0)],
  ["another class", Buffer.of(1, 2)],
  ["an array", [1, 2]],
])("toEqual still tells bytes from %s", (_, other) => {
  expect(Uint8Array.of(1, 2)).not.toEqual(other);
});
