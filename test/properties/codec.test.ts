// @module-tag slow

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { decode, DecodeError, encode } from "../../runtime/index.js";
import { bitsOf, flipped, outcome } from "./bits.js";
import { plainData } from "./plain-data.js";
import { holds } from "./property.js";
import { strangeBytes } from "./strange-bytes.js";

test("any plain data survives a round trip", () => {
  holds(
    fc.property(plainData, (value) => {
      expect(decode(encode(value))).toStrictEqual(value);
    }),
    1000,
  );
});

test("truncated bytes and trailing bytes are rejected", () => {
  holds(
    fc.property(plainData, fc.nat(255), (value, byte) => {
      const bytes = encode(value);
      const refuse = (bad: Uint8Array): void => {
        const result = outcome(() => decode(bad));
        if (!(result instanceof DecodeError)) expect(result, `${bad.length} bytes`).toBeInstanceOf(DecodeError);
      };
      // Try all short prefixes, and some of the long ones.
      const stride = Math.ceil(bytes.length / 60);
      for (let length = 0; length < bytes.length; length += stride) refuse(bytes.subarray(0, length));
      refuse(bytes.subarray(0, bytes.length - 1));
      refuse(Uint8Array.of(...bytes, byte));
    }),
    300,
  );
});

const known = { a: [1, "two", Uint8Array.of(3)] };

const knownBytes = encode(known);

/** Asserts that arbitrary bytes are rejected with a DecodeError or decode to plain data, and leave no state behind. */
function expectRefusedOrPlain(bytes: Uint8Array): void {
  const value = outcome(() => decode(bytes));
  if (value instanceof Error) {
    expect(value, String(value)).toMatchObject({ name: "DecodeError", code: "DECODE" });
  } else {
    expect(decode(encode(value))).toStrictEqual(value);
  }
  expect(decode(knownBytes)).toStrictEqual(known);
}

test("a decoded value or error message depends on the bytes alone", () => {
  const fillers = ["A", "B"].map((letter) => encode(letter.repeat(4000)));
  holds(
    fc.property(strangeBytes, (bytes) => {
      const [first, second] = fillers.map((filler) => {
        decode(filler);
        return outcome(() => decode(bytes));
      });
      expect(second).toStrictEqual(first);
    }),
    10_000,
  );
});

test("equal values have equal bytes, whatever was encoded in between, and again after a round trip", () => {
  holds(
    fc.property(plainData, plainData, (value, other) => {
      const bytes = encode(value).slice();
      encode(other);
      expect(encode(value)).toEqual(bytes);
      expect(encode(decode(bytes))).toEqual(bytes);
    }),
    500,
  );
});

test("arbitrary bytes decode to plain data or are rejected, and leave no state behind", () => {
  holds(
    fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => expectRefusedOrPlain(bytes)),
    3000,
  );
});

test("bytes with flipped bits decode to plain data or are rejected", () => {
  const damaged = plainData.chain((value) => {
    const bytes = encode(value).slice();
    return bitsOf(bytes.length, 4).map((bits) => flipped(bytes, bits));
  });
  holds(
    fc.property(damaged, (bytes) => expectRefusedOrPlain(bytes)),
    1500,
  );
});
