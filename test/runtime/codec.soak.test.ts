import { describe, expect, test } from "vitest";

import { decode, encode } from "../../runtime/index.js";

describe("labgob: round trips", () => {
  test("lengths and numbers on both sides of every limit of MessagePack", () => {
    for (const length of [0, 15, 16, 31, 32, 255, 256, 65_535, 65_536]) {
      const text = "x".repeat(length);
      const wide = "é".repeat(length);
      for (const value of [text, wide, { [text]: wide }, new Uint8Array(length).fill(0xd6)]) {
        expect(decode(encode(value)), `length ${length}`).toStrictEqual(value);
      }
      expect(decode(encode(Array(length).fill(null)))).toHaveLength(length);
      const keys = Array.from({ length }, (_, i) => `k${i}`);
      expect(Object.keys(decode(encode(Object.fromEntries(keys.map((key) => [key, 0])))) as object)).toEqual(keys);
    }
    const limits = [5, 7, 8, 15, 16, 31, 32, 53].flatMap((bits) => [2 ** bits - 1, 2 ** bits, 2 ** bits + 1]);
    for (const limit of limits) {
      for (const value of [limit, -limit, BigInt(limit), -BigInt(limit)]) expect(decode(encode(value))).toBe(value);
    }
  });
});
