// @module-tag slow
// How long a task's id keeps a second one out.

import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { openQueue } from "../../queue/index.js";
import { openStore } from "../../server/index.js";
import { NAME, QUIET, tasksOf } from "./story.js";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const ADDS = {
  alone: (_kv, queue) => queue.add(1, { id: "a" }),
  "in a transaction": (kv, queue) => kv.transaction((tx) => queue.add(1, { id: "a", tx })),
};

async function workBriefly(queue, handler, options = {}): Promise<void> {
  await using _worker = queue.work(handler, { ...QUIET, ...options });
  await vi.advanceTimersByTimeAsync(0);
  await vi.advanceTimersByTimeAsync(10_000);
}

const HANDLERS = {
  returns() {},
  finishes: ({ finish }) => finish(() => {}),
  "fails once": ({ attempt }) => attempt > 1 || Promise.reject(new Error("no")),
  "fails once, and finishes": ({ attempt, finish }) =>
    attempt > 1 ? finish(() => {}) : Promise.reject(new Error("no")),
};

test.each(Object.keys(HANDLERS))(
  "if the handler %s, the id is known for a day, and then leaves no key",
  async (name) => {
    await using kv = await openStore();
    const queue = openQueue(kv, NAME);
    await queue.add(1, { id: "a" });
    await workBriefly(queue, HANDLERS[name]);
    vi.advanceTimersByTime(23 * HOUR);
    expect(await queue.add(1, { id: "a" })).toBe(false);
    vi.advanceTimersByTime(HOUR);
    expect((await kv.list("")).entries).toEqual([]);
  },
);

test.each(Object.keys(ADDS))("an id is known through a month's pause, to an add %s", async (name) => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  await queue.add(1, { id: "a" });
  await workBriefly(queue, () => Promise.reject(new Error("no")), { backoffMs: HOUR });
  vi.advanceTimersByTime(31 * DAY);
  expect(await ADDS[name](kv, queue)).toBe(false);
  await workBriefly(queue, () => {});
  expect([await ADDS[name](kv, queue), await ADDS[name](kv, queue)]).toEqual([true, false]);
});

test.each(Object.keys(ADDS))(
  "after its day, an add %s looks for a task that 0.14.0 has moved or ended",
  async (name) => {
    await using kv = await openStore();
    const queue = openQueue(kv, NAME);
    await queue.add(1, { id: "a" });
    const [{ key }] = await tasksOf(queue);
    const moved = key.replace(/ready\/\d+(-\w+)\/[\d.]+/, "delayed/00000000000001$1/1.2.1.0.0");
    await kv.compare(
      [],
      [
        ["delete", key],
        ["put", moved, "1"],
      ],
    );
    vi.advanceTimersByTime(2 * DAY);
    expect(await ADDS[name](kv, queue)).toBe(false);
    await kv.delete(moved);
    expect(await ADDS[name](kv, queue)).toBe(true);
  },
);

test("a dead letter keeps its id for the day only, and again while it waits after a retry", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  for (const id of ["a", "b"]) await queue.add(1, { id });
  await workBriefly(queue, () => Promise.reject(new Error("no")), { attempts: 1 });
  expect(await queue.add(1, { id: "a" })).toBe(false);
  vi.advanceTimersByTime(2 * DAY);
  await queue.retry((await tasksOf(queue)).find(({ id }) => id === "b").key);
  expect([await queue.add(1, { id: "a" }), await queue.add(1, { id: "b" })]).toEqual([true, false]);
});
