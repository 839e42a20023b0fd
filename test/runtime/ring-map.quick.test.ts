import { expect, test } from "vitest";

import { RingMap } from "../../runtime/index.js";

test("RingMap allows deletion during iteration", () => {
  const own = new RingMap<number>();
  for (let number = 0; number < 3000; number++) own.set(number, number);
  const seen: number[] = [];
  for (const [number] of own) {
    own.delete(number);
    own.delete(number + 1);
    seen.push(number);
  }
  expect(seen).toEqual(Array.from({ length: 1500 }, (_, i) => 2 * i));
  expect(own.size).toBe(0);
});
