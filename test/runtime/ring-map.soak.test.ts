import { expect, test } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import { LruMap, Linked } from "../../service/server/lru-map.js";

class Value extends Linked {
  readonly number: number;
  constructor(number: number) {
    super();
    this.number = number;
  }
}

test("LruMap has the order of a Map whose values are deleted and reinserted on use", () => {
  const random = new SeededRandom(1);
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
      if (known === undefined) own.add(number, value);
      else own.touch(value);
      map.delete(number);
      map.set(number, value);
    }
    expect([own.size, own.oldest]).toEqual([map.size, map.values().next().value]);
    if (step % 100 === 0) expect([...own]).toEqual([...map.values()]);
  }
  own.clear();
  expect([own.size, own.oldest, ...own]).toEqual([0, undefined]);
});
