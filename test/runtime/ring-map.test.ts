// @module-tag quick

import assert from "node:assert/strict";

import { expect, test } from "vitest";

import { RingMap, SeededRandom } from "../../runtime/index.js";
import { Linked, LruMap } from "../../service/server/sessions/lru-map.js";
import { SEED, seedsOf } from "../harness/runner/depth.js";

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

class Value extends Linked {
  readonly number: number;
  constructor(number: number) {
    super();
    this.number = number;
  }
}

test("LruMap has the order of a Map whose values are deleted and reinserted on use", { tags: "slow" }, () => {
  const random = new SeededRandom(SEED);
  const own = new LruMap<Value>();
  const map = new Map<number, Value>();
  for (let step = 0; step < 20_000; step++) {
    const number = random.int(0, 40);
    const known = map.get(number);
    expect(own.get(number)).toBe(known);
    if (random.next() < 0.2) {
      expect(own.delete(number)).toBe(map.delete(number));
    } else {
      const value = known ?? new Value(number);
      if (known === undefined) {
        own.add(number, value);
      } else {
        own.touch(value);
      }
      map.delete(number);
      map.set(number, value);
    }
    expect([own.size, own.oldest]).toEqual([map.size, map.values().next().value]);
    if (step % 100 === 0) expect([...own]).toEqual([...map.values()]);
  }
  own.clear();
  expect([own.size, own.oldest, ...own]).toEqual([0, undefined]);
});

test("RingMap behaves like a Map, and iterates increasing keys in order", { tags: "slow" }, () => {
  for (const seed of seedsOf(20)) {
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
