// @module-tag quick

import { describe, expect, test } from "vitest";

import { RoundRobinQueue, Shares } from "../../runtime/index.js";

/** Takes one unit after another, and returns how many there were. */
function fill(shares: Shares, holder: string): number {
  let count = 0;
  while (shares.tryTake(holder, 1)) count++;
  return count;
}

describe("shares", () => {
  test("give one holder the whole limit, and each further one a part of the reserve", () => {
    const shares = new Shares(400);
    expect(["a", "b", "c", "d"].map((holder) => fill(shares, holder))).toEqual([400, 33, 22, 15]);
    for (let i = 0; i < 1000; i++) fill(shares, `holder ${i}`);
    expect(shares.peak).toBe(500);
  });

  test("admit the waiter of the holder that holds least first, and a holder's own in order", () => {
    const shares = new Shares(10);
    const admitted: string[] = [];
    shares.change("heavy", 10);
    for (const [holder, amount] of [
      ["heavy", 2],
      ["heavy", 1],
      ["light", 6],
    ] as const) {
      shares.wait(holder, amount, () => admitted.push(`${holder} ${amount}`));
    }
    expect([shares.isCrowdingOut("heavy"), shares.isCrowdingOut("light")]).toEqual([true, false]);
    shares.change("heavy", -5);
    expect([admitted, shares.tryTake("heavy", 1)]).toEqual([[], false]);
    shares.change("heavy", -5);
    expect(admitted).toEqual(["heavy 2", "light 6", "heavy 1"]);
  });

  test("let a holder overtake the waiters of one that holds more", () => {
    const shares = new Shares(10);
    shares.change("heavy", 5);
    shares.wait("heavy", 8, () => {});
    expect([shares.tryTake("heavy", 1), shares.tryTake("light", 5)]).toEqual([false, true]);
  });

  test("admit the next waiter when the first one gives up", () => {
    const shares = new Shares(10);
    shares.change("a", 5);
    const giveUp = shares.wait("a", 8, () => {});
    shares.wait("a", 5, () => {});
    giveUp();
    expect(shares.total).toBe(10);
  });
});

test("holders take turns in a round-robin queue", () => {
  const queue = new RoundRobinQueue<string>();
  for (const item of ["a1", "a2", "a3", "b1", "c1", "b2"]) queue.push(item[0]!, item);
  expect(Array.from({ length: 7 }, () => queue.shift())).toEqual(["a1", "b1", "c1", "a2", "b2", "a3", undefined]);
});
