import { expect, test } from "vitest";

import { bisect, lowerBound } from "../../runtime/index.js";

test.each([0, 2 ** 40])("bisect finds each boundary in a range that starts at %d", (from) => {
  for (let to = from; to < from + 9; to++) {
    for (let first = from; first <= to; first++) expect(bisect(from, to, (at) => at >= first)).toBe(first);
  }
});

test("lowerBound finds the first of equal values, or the length", () => {
  expect([0, 1, 2, 3, 4].map((least) => lowerBound([1, 3, 3], least))).toEqual([0, 0, 1, 1, 3]);
  expect(lowerBound([], "a")).toBe(0);
});
