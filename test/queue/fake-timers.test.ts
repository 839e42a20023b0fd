// @module-tag slow

import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";

import { openQueue } from "../../queue/index.js";
import { openStore } from "../../server/index.js";
import { EMPTY, NAME, QUIET } from "./story.js";

const HOUR = 3_600_000;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("delays and backoffs follow the fake time, each task at its moment", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  const startMs = Date.now();
  const runs = [];
  const handler = ({ attempt }) => {
    runs.push(Date.now() - startMs);
    if (attempt < 3) throw new Error("not yet");
  };
  await using _worker = queue.work(handler, { backoffMs: 60_000, ...QUIET });
  await queue.add(1, { delayMs: HOUR });

  await vi.advanceTimersByTimeAsync(HOUR - 1);
  expect(runs).toEqual([]);
  await vi.advanceTimersByTimeAsync(HOUR);
  expect(runs).toEqual([HOUR, HOUR + 60_000, HOUR + 180_000]);
  expect(await queue.counts()).toEqual(EMPTY);
});

test("a handler keeps its task while it waits for a fake timer that is longer than the TTL", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  const attempts = [];
  const handler = ({ attempt }) => new Promise((resolve) => setTimeout(resolve, HOUR, attempts.push(attempt)));
  await using _worker = queue.work(handler);
  await queue.add(1);
  await vi.advanceTimersByTimeAsync(0);
  await vi.advanceTimersByTimeAsync(HOUR);
  expect([attempts, await queue.counts()]).toEqual([[1], EMPTY]);
});

describe.each([
  ["a Clerk", (kv) => kv],
  ["a wrapper of a Clerk", (kv) => ({ ...kv })],
])("on %s", (_, wrap) => {
  test("a synchronous advance starts the tasks that have become due", async () => {
    await using kv = await openStore();
    const queue = openQueue(wrap(kv), NAME);
    let onRun;
    const ran = new Promise((resolve) => (onRun = resolve));
    await using _worker = queue.work(({ data }) => onRun(data));
    await queue.add("due", { delayMs: HOUR });
    await queue.counts();
    vi.advanceTimersByTime(HOUR);
    expect(await ran).toBe("due");
  });
});

test("with synchronous advances, a retry is due once counts shows it", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  const attempts = [];
  await using _worker = queue.work(
    ({ attempt }) => attempts.push(attempt) > 1 || Promise.reject(new Error("no")),
    QUIET,
  );
  await queue.add(1);
  while ((await queue.counts()).delayed === 0);
  vi.advanceTimersByTime(1000);
  while (attempts.length < 2) await queue.counts();
  expect(attempts).toEqual([1, 2]);
});
