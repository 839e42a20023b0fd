import * as fc from "fast-check";
import { expect, test } from "vitest";

import { decode, encode } from "../../runtime/index.js";
import { outcome } from "./bits.js";
import { holds } from "./property.js";
import { strangeBytes } from "./strange-bytes.js";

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
