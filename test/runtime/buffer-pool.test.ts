import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { expect, test } from "vitest";

import { BufferPool, MAX_FREE_POOL_BYTES, MAX_UNPOOLED_BYTES } from "../../runtime/index.js";

test("a buffer is reused only after its release, and by one taker", () => {
  const pool = new BufferPool();
  const first = pool.take(100_000);
  expect(pool.take(100_000).buffer).not.toBe(first.buffer);
  pool.release(first);
  expect(pool.take(100_001).buffer).toBe(first.buffer);
  expect(pool.take(100_001).buffer).not.toBe(first.buffer);
});

test.each([0, 1, MAX_UNPOOLED_BYTES, MAX_UNPOOLED_BYTES + 1, 2 ** 20 - 1, 2 ** 20, 2 ** 20 + 1, 3_333_333])(
  "%d bytes take at most a quarter more, even if a larger buffer is free",
  (length) => {
    const pool = new BufferPool();
    pool.release(pool.take(8 << 20));
    const bytes = pool.take(length);
    expect(bytes.length).toBe(length);
    expect(bytes.buffer.byteLength).toBeLessThanOrEqual(1.25 * length);
  },
);

test("a grown buffer keeps its content, and shares it with no later taker", () => {
  const pool = new BufferPool();
  let bytes = pool.take(10).fill(7);
  for (const length of [1000, 100_000, 100_001, 500_000]) {
    const before = bytes.length;
    bytes = pool.grow(bytes, length).fill(7, before);
    for (const other of [before, length]) pool.take(other).fill(0);
    expect(bytes.equals(Buffer.alloc(length, 7))).toBe(true);
  }
});

/** Releases buffers of these lengths, and returns the lengths of those that the pool hands out again. */
function reusedOf(lengths: readonly number[]): number[] {
  const pool = new BufferPool();
  const released = lengths.map((length) => pool.take(length));
  for (const bytes of released) pool.release(bytes);
  const memories = new Set(released.map(({ buffer }) => buffer));
  return lengths.filter((length) => memories.has(pool.take(length).buffer));
}

test("a pool keeps only the latest buffers that fit its bound, whatever their sizes", () => {
  const sixteenths = (counts: number[]): number[] => counts.map((count) => (count * MAX_FREE_POOL_BYTES) / 16);
  expect(reusedOf(sixteenths([4, 4, 4, 4, 4, 4]))).toEqual(sixteenths([4, 4, 4, 4]));
  expect(reusedOf(sixteenths([1, 2, 3, 6, 10]))).toEqual(sixteenths([6, 10]));
  expect(reusedOf(sixteenths([1, 20]))).toEqual(sixteenths([1]));
});

test("a released buffer is garbage", async () => {
  const pool = new BufferPool();
  const released = ((): WeakRef<ArrayBufferLike> => {
    const bytes = pool.take(1 << 20);
    pool.release(bytes);
    return new WeakRef(bytes.buffer);
  })();
  await setImmediate();
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  expect(released.deref()).toBeUndefined();
  expect(pool.take(1 << 20).length).toBe(1 << 20);
});
