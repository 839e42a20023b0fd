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
