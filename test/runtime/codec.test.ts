// @module-tag quick

import { isDeepStrictEqual } from "node:util";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { BytePool, decode, DecodeError, encode, EncodeError, encodeIntoSharedBuffer } from "../../runtime/index.js";

function nested(levels: number): unknown {
  let value: unknown = 1;
  for (let i = 0; i < levels; i++) value = i % 2 ? [value] : { in: value };
  return value;
}

describe("labgob: round trips", () => {
  test("nested objects, arrays, strings, numbers and bytes", () => {
    const value = {
      name: "träge 🐢",
      list: [
        { term: 1, cmd: null },
        { term: 2, cmd: [true, false, "x".repeat(300)] },
      ],
      numbers: [
        0,
        -0,
        1,
        -1,
        255,
        65_536,
        2 ** 31,
        2 ** 32,
        2 ** 53,
        -(2 ** 53),
        0.1,
        Number.NaN,
        -Infinity,
        Number.MIN_VALUE,
      ],
      bigints: [0n, 1n, -1n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n), 2n ** 64n - 1n],
      bytes: Uint8Array.of(1, 2, 3),
      empty: [[], {}, "", new Uint8Array(0)],
    };
    expect(decode(encode(value))).toStrictEqual(value);
    expect(decode(encode(undefined))).toBeUndefined();
    expect(decode(encode(-0))).toBe(-0);
    expect(decode(encode("top"))).toBe("top");
  });

  test("lengths and numbers on both sides of every limit of MessagePack", { tags: "slow" }, () => {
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

  test("objects of any size, a Buffer, a prototype of null, a key named constructor", { tags: "slow" }, () => {
    const large = Object.fromEntries(Array.from({ length: 70_000 }, (_, i) => [`k${i}`, i]));
    expect(decode(encode(large))).toStrictEqual(large);
    expect(decode(encode(Buffer.from("abc")))).toStrictEqual(Uint8Array.of(97, 98, 99));
    expect(decode(encode(Object.assign(Object.create(null), { a: 1 })))).toStrictEqual({ a: 1 });
    const awkward: unknown = JSON.parse('{"constructor":1,"hasOwnProperty":2,"toJSON":3,"length":4,"then":5}');
    expect(decode(encode(awkward))).toStrictEqual(awkward);
    expect(decode(encode(nested(100)))).toStrictEqual(nested(100));
  });
});

describe("labgob: nothing is shared", () => {
  test("encoded bytes are never overwritten", () => {
    const kept = Array.from({ length: 5000 }, (_, i) => ({ bytes: encode([i, "x".repeat(i % 50)]), i }));
    for (const { bytes, i } of kept) expect(decode(bytes)).toStrictEqual([i, "x".repeat(i % 50)]);
  });

  test("decoded bytes are a plain copy that does not retain the message", () => {
    for (const size of [10, 1000, 5000]) {
      const message = encode({ data: new Uint8Array(size).fill(7) });
      const { data } = decode(message) as { data: Uint8Array };
      expect(Object.getPrototypeOf(data)).toBe(Uint8Array.prototype);
      expect(data.buffer).not.toBe(message.buffer);
      message.fill(0);
      decode(encode({ data: new Uint8Array(size).fill(9) }));
      expect(data.every((byte) => byte === 7)).toBe(true);
    }
  });
});

describe("labgob: a value that cannot be encoded is an error that names its path", () => {
  class Point {
    x = 1;
  }
  const cycle: { list: unknown[] } = { list: [] };
  cycle.list.push({ up: cycle });

  test.each<[string, unknown, string]>([
    ["a function", { entries: [0, { cmd: () => 1 }] }, "args.entries[1].cmd is a function"],
    ["a symbol", [Symbol("s")], "args[0] is a symbol"],
    ["a bigint beyond 64 bits", { n: 2n ** 64n }, "args.n is a bigint that does not fit into 64 bits"],
    ["a negative bigint beyond 64 bits", -(2n ** 63n) - 1n, "args is a bigint that does not fit into 64 bits"],
    ["a class instance", { at: new Point() }, "args.at is an instance of Point"],
    ["a Date", new Date(0), "args is an instance of Date"],
    ["a Map", { "two words": new Map() }, 'args["two words"] is an instance of Map'],
    ["a Set", [new Set()], "args[0] is an instance of Set"],
    ["another typed array", [new Uint16Array(1)], "args[0] is an instance of Uint16Array"],
    ["an undefined field", { a: { b: undefined } }, "args.a.b is undefined"],
    ["an undefined element", [1, undefined], "args[1] is undefined"],
    ["a hole", Array.from({ length: 2 }), "args[0] is undefined"],
    ["a cycle", cycle, "args.list[0].up is a circular reference"],
    ["too many levels", nested(101), "is nested more than 100 levels deep"],
    ["a symbol key", { [Symbol("hidden")]: 1 }, "args has the key Symbol(hidden)"],
    ["a lone surrogate", { text: "a\ud800" }, "args.text is a string with a lone surrogate"],
    ["a lone surrogate in a key", { "\udc00": 1 }, "has a lone surrogate"],
    ["__proto__", JSON.parse('{"a":{"__proto__":{"x":1}}}'), 'args.a has a key "__proto__"'],
  ])("%s", (_, value, message) => {
    expect(() => encode(value, "args")).toThrow(EncodeError);
    expect(() => encode(value, "args")).toThrow(message);
  });

  test("the value is called value unless the caller says otherwise", () => {
    expect(() => encode([undefined])).toThrow("value[0] is undefined");
  });

  test("100,000 levels are an error, not a stack overflow", () => {
    expect(() => encode(nested(100_000))).toThrow("100 levels deep");
  });
});

describe("labgob: memory", () => {
  const large = {
    "ASCII text": "x".repeat(1e6),
    "other text": "漢".repeat(1e5),
    bytes: new Uint8Array(1e6).fill(7),
    numbers: Array.from({ length: 1e5 }, (_, i) => i + 0.5),
    fields: Object.fromEntries(Array.from({ length: 1e4 }, (_, i) => [`${"漢".repeat(9)}${i}`, i + 0.5])),
  };

  test.each(Object.entries({ ...large, "text beyond the pool's bound": "x".repeat(8 << 20) }))(
    "after large %s, small messages share a small buffer",
    (_, value) => {
      encode(value);
      const { buffer } = encode(1);
      expect(buffer.byteLength).toBeLessThanOrEqual(64 << 10);
      expect(encode(2).buffer === buffer).toBe(true);
    },
  );

  test.each(Object.entries(large))("encoding large %s again allocates no large buffer", (_, value) => {
    encodeIntoSharedBuffer([value]);
    const allocate = vi.spyOn(Buffer, "allocUnsafeSlow");
    onTestFinished(() => allocate.mockRestore());
    encodeIntoSharedBuffer("a small value in between");
    encodeIntoSharedBuffer([value]);
    expect(allocate.mock.calls.filter(([size]) => size > 8 << 10)).toEqual([]);
  });

  test("no later call overwrites a result of encode, whatever their sizes", () => {
    const values = [1, 20_000, 20_500, 61_000, 62_000, 300_000, 5].flatMap((size) =>
      ["a", "b"].flatMap((letter) => [letter.repeat(size), new TextEncoder().encode(letter.repeat(size))]),
    );
    const results = values.map((value) => encode(value));
    const isIntact = (result: Uint8Array, i: number): boolean => isDeepStrictEqual(decode(result), values[i]);
    expect(results.map(isIntact)).not.toContain(false);
  });

  test("a BytePool copies the bytes that it is given", () => {
    const pool = new BytePool();
    const large = new Uint8Array(1 << 20);
    for (const length of [0, 1, 1000, 1024, 1025, 5000]) {
      const view = large.subarray(10, 10 + length).fill(7);
      const own = [pool.own(view), pool.own(view)];
      view.fill(8);
      for (const bytes of own) {
        expect(bytes).toEqual(new Uint8Array(length).fill(7));
        expect(bytes.buffer.byteLength).toBeLessThanOrEqual(8192);
      }
    }
  });
});

describe("labgob: untrusted input", () => {
  test("MessagePack that encode never writes is refused", () => {
    const date = Uint8Array.of(0xd6, 0xff, 0, 0, 0, 1);
    const undefinedInside = Uint8Array.of(0x91, 0xd4, 0, 0);
    const negativeZeroType = Uint8Array.of(0xd4, 0x7f, 0);
    encode(-0);
    const float32 = Uint8Array.of(0xca, 0, 0, 0, 0);
    const numberAsKey = Uint8Array.of(0x81, 1, 1);
    for (const bytes of [date, undefinedInside, negativeZeroType, float32, numberAsKey]) {
      expect(() => decode(bytes)).toThrow(DecodeError);
    }
    expect(() => decode(new Uint8Array(1_000_000).fill(0x91))).toThrow(DecodeError);
    expect(() => decode(Uint8Array.of(...Array<number>(101).fill(0x91), 1))).toThrow("more than 100 levels");
  });

  test("more values than the caller allows are refused, keys included", () => {
    const bytes = encode({ a: [1, 2], b: {} });
    expect(decode(bytes, 7)).toStrictEqual({ a: [1, 2], b: {} });
    expect(() => decode(bytes, 6)).toThrow("more values than allowed");
  });

  test("a __proto__ key is refused", () => {
    const key = [...new TextEncoder().encode("__proto__")];
    const bytes = Uint8Array.of(0x81, 0xa0 + key.length, ...key, 0x81, 0xa1, 0x78, 1);
    expect(() => decode(bytes)).toThrow("__proto__");
    expect(({} as { x?: unknown }).x).toBeUndefined();
  });
});

test.each([10, 30_000, 400_000])("a getter may encode %d characters while its object is being encoded", (length) => {
  const text = "x".repeat(length);
  for (const first of ["short", "y".repeat(100_000)]) {
    const inner: Uint8Array[] = [];
    const outer = encode({
      first,
      get second() {
        inner.push(encode(text));
        return "second";
      },
      third: 3,
    });
    expect(decode(outer)).toEqual({ first, second: "second", third: 3 });
    expect(inner.map((bytes) => decode(bytes))).toEqual(inner.map(() => text));
  }
});
