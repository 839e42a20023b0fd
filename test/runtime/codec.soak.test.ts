import { describe, expect, test } from "vitest";

import { decode, encode } from "../../runtime/index.js";
import { nested } from "./codec.shared.js";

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

  test("objects of any size, a Buffer, a prototype of null, a key named constructor", () => {
    const large = Object.fromEntries(Array.from({ length: 70_000 }, (_, i) => [`k${i}`, i]));
    expect(decode(encode(large))).toStrictEqual(large);
    expect(decode(encode(Buffer.from("abc")))).toStrictEqual(Uint8Array.of(97, 98, 99));
    expect(decode(encode(Object.assign(Object.create(null), { a: 1 })))).toStrictEqual({ a: 1 });
    const awkward: unknown = JSON.parse('{"constructor":1,"hasOwnProperty":2,"toJSON":3,"length":4,"then":5}');
    expect(decode(encode(awkward))).toStrictEqual(awkward);
    expect(decode(encode(nested(100)))).toStrictEqual(nested(100));
  });
});
