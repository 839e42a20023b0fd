import assert from "node:assert/strict";

import { expect, test } from "vitest";

import { RingMap, SeededRandom } from "../../runtime/index.js";

test("RingMap behaves like a Map, and iterates increasing keys in order", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = new SeededRandom(seed);
    const own = new RingMap<string>();
    const map = new Map<number, string>();
    // Some values stay for a long time, so that newer ones need their slots.
    const keptRate = seed % 4 === 0 ? 0.3 : 0.01;
    for (let number = 0; number < 6000; number++) {
      own.set(number, `${number}`);
      map.set(number, `${number}`);
      const done = number - random.int(0, 3000);
      // `expect` would take far longer than the rest of this loop.
      assert.equal(own.get(done), map.get(done));
      assert.equal(own.has(done), map.has(done));
      if (random.next() < keptRate) continue;
      own.delete(done);
      map.delete(done);
      assert.equal(own.size, map.size);
    }
    expect([...own]).toEqual([...map]);
    const again = [...map.keys()][0] as number;
    own.set(again, "again");
    expect([own.get(again), own.size]).toEqual(["again", map.size]);
    own.clear();
    expect([own.size, ...own]).toEqual([0]);
  }
});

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
