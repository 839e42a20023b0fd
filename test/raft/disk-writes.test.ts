import { expect, test } from "vitest";

import { DiskWrites } from "../../consensus/core/disk-writes.js";

/** CPU time in milliseconds, which a stall of the process does not increase. */
const timeOf = (act: () => void): number => {
  const begun = process.cpuUsage();
  act();
  return process.cpuUsage(begun).user / 1000;
};

test("what a write costs does not depend on how many others wait", () => {
  const count = 50_000;
  const writes = new DiskWrites(0);
  const asked = timeOf(() => {
    for (let i = 1; i <= count; i++) {
      writes.last = i;
      writes.awaitLog(i, i);
    }
  });
  const done = timeOf(() => {
    for (let i = 1; i <= count; i++) writes.markDurable(i);
  });
  expect(writes.index).toBe(count);
  // Each is a matter of some 10 ms; it was seconds where each write looked at, or moved, all the others.
  expect(asked).toBeLessThan(1000);
  expect(done).toBeLessThan(1000);
});

test("entries that took the place of others count once their own write is done", () => {
  const writes = new DiskWrites(0);
  const store = (from: number, to: number): void => {
    writes.last++;
    writes.awaitLog(from, to);
  };
  for (const [from, to] of [
    [1, 3],
    [4, 6],
    [7, 9],
    [5, 5],
  ] as const)
    store(from, to);
  const seen = [1, 2, 3, 4].map((write) => {
    writes.markDurable(write);
    return writes.index;
  });
  expect(seen).toEqual([3, 4, 4, 5]);
});
