import * as fc from "fast-check";
import { expect, test } from "vitest";

import { decode, DecodeError, encode } from "../../runtime/index.js";
import { outcome } from "./bits.js";
import { plainData } from "./plain-data.js";
import { holds } from "./property.js";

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
