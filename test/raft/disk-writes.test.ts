import { expect, test } from "vitest";

import { DiskWrites } from "../../consensus/core/disk-writes.js";

/** CPU time in milliseconds, which a stall of the process does not increase. */
const timeOf = (act: () => void): number => {
  const begun = process.cpuUsage();
  act();
  return process.cpuUsage(begun).user / 1000;
};

test("the cost of a write does not depend on the backlog", () => {
  const count = 50_000;
  const writes = new DiskWrites(0);
  const asked = timeOf(() => {
    for (let i = 1; i <= count; i++) {
      writes.lastWrite = i;
      writes.recordEntries(i, i);
    }
  });
  const done = timeOf(() => {
    for (let i = 1; i <= count; i++) writes.markDurable(i);
  });
  expect(writes.durableIndex).toBe(count);
  // Each run takes about 10 ms. It would take seconds if each write scanned or moved all the others.
  expect(asked).toBeLessThan(1000);
  expect(done).toBeLessThan(1000);
});

test("replacement entries are durable only when their own write completes", () => {
  const writes = new DiskWrites(0);
  const store = (from: number, to: number): void => {
    writes.lastWrite++;
    writes.recordEntries(from, to);
  };
  for (const [from, to] of [
    [1, 3],
    [4, 6],
    [7, 9],
    [5, 5],
  ] as const) {
    store(from, to);
  }
  const seen = [1, 2, 3, 4].map((write) => {
    writes.markDurable(write);
    return writes.durableIndex;
  });
  expect(seen).toEqual([3, 4, 4, 5]);
});
