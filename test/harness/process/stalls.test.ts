import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import { stallFreeClock } from "./stalls.js";

const stall = (ms: number): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

test("a stall neither advances the stall-free clock nor fires its timers", async () => {
  const begun = stallFreeClock.now();
  const order: string[] = [];
  const timeout = stallFreeClock.sleep(50).then(() => order.push("timeout"));
  stall(100);
  expect(stallFreeClock.now() - begun).toBeLessThan(11);
  setTimeout(() => order.push("next turn"), 1);
  await timeout;
  expect(order).toEqual(["next turn", "timeout"]);
  expect(stallFreeClock.now() - begun).toBeGreaterThan(49);
});

test("the clock goes on after it has been unused for seconds", { tags: "slow" }, async () => {
  await stallFreeClock.sleep(1);
  const begun = stallFreeClock.now();
  await sleep(3000);
  const resumed = stallFreeClock.now();
  expect(resumed).toBeGreaterThan(begun);
  await stallFreeClock.sleep(50);
  expect(stallFreeClock.now() - resumed).toBeGreaterThan(49);
});
