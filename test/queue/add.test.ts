// Adding tasks, and the checks of arguments.

import { expect, test } from "vitest";

import { openQueue } from "../../queue/index.js";
import { realRuntime } from "../../runtime/index.js";
import { openStore } from "../../server/index.js";
import { dataOf, EMPTY, NAME, queueStory, range } from "./story.js";

test("a task exists exactly if its transaction commits, also after a conflict", () =>
  queueStory(async ({ cluster, kv, queue }) => {
    const failing = kv.transaction(async (tx) => {
      await queue.add("never", { tx, id: "a" });
      throw new Error("no");
    });
    await expect(failing).rejects.toThrow("no");
    expect(await queue.counts()).toEqual(EMPTY);

    let runs = 0;
    await kv.transaction(async (tx) => {
      await tx.get("t/rival");
      if (++runs === 1) await cluster.clerk().put("t/rival", "1");
      expect(await queue.add("once", { tx, id: "a" })).toBe(true);
      await queue.add("without id", { tx });
    });
    expect([runs, await queue.counts()]).toEqual([2, { ...EMPTY, ready: 2 }]);
  }));

test("an id is added once, however the calls race", () =>
  queueStory(async ({ cluster, kv, queue }) => {
    const adds = range(3).map(() => openQueue(cluster.clerk(), NAME).add(1, { id: "a/b", delayMs: 5000 }));
    expect((await Promise.all(adds)).toSorted()).toEqual([false, false, true]);
    const inOne = await kv.transaction((tx) => Promise.all(["b", "b", "a/b"].map((id) => queue.add(1, { tx, id }))));
    expect(inOne).toEqual([true, false, false]);
    expect(await queue.counts()).toEqual({ ...EMPTY, ready: 1, delayed: 1 });
  }));

test("one Clerk's tasks keep their order through several handles, also if its clock steps back", async () => {
  let nowMs = 1_800_000_000_000;
  await using kv = await openStore({ runtime: { ...realRuntime(), timeOfDay: () => nowMs } });
  for (const n of range(20)) {
    if (n === 10) nowMs -= 500;
    await openQueue(kv, NAME).add(n);
  }
  expect(await dataOf(openQueue(kv, NAME))).toEqual(range(20));
});

test("a queue does not see the tasks of one whose name begins with its own", () =>
  queueStory(async ({ kv, queue }) => {
    for (const name of [`${NAME}/tasks`, `${NAME}2`]) await openQueue(kv, name).add(1);
    expect(await queue.counts()).toEqual(EMPTY);
  }));

test.each(["", "a/", "/a", "a//b", ".a", "a/.tasks", "locks", "every/a", 7, "\ud800"])(
  "refuses the name %j",
  async (name) => {
    await using kv = await openStore();
    expect(() => openQueue(kv, name)).toThrow("the name of a queue must be");
  },
);

test("refuses a promise of a Clerk", () => {
  expect(() => openQueue(Promise.resolve(), NAME)).toThrow("await openStore()");
});

test.each([
  ["undefined", undefined, {}, "it is undefined"],
  ["a Map", { to: new Map([[1, 2]]) }, {}, "a Map would become {}"],
  ["a BigInt", 1n, {}, "cannot convert"],
  ["9 MiB", "x".repeat(9 << 20), {}, "8 MiB"],
  ["BullMQ's delay", 1, { delay: 5 }, "delayMs"],
  ["BullMQ's id", 1, { jobId: "7" }, "use id"],
  ["a negative delay", 1, { delayMs: -1 }, "delayMs must be"],
  ["a delay of NaN", 1, { delayMs: NaN }, "delayMs must be"],
  ["a delay as text", 1, { delayMs: "5" }, "delayMs must be"],
  ["a numeric id", 1, { id: 7 }, "id must be"],
  ["an empty id", 1, { id: "" }, "id must be"],
  ["a null tx", 1, { tx: null }, "tx must be"],
])("add refuses %s, and stores nothing", async (_, data, options, message) => {
  await using kv = await openStore();
  const adding = openQueue(kv, NAME).add(data, options);
  await expect(adding).rejects.toMatchObject({ code: "INVALID_ARGUMENT", message: expect.stringContaining(message) });
  expect((await kv.list("")).entries).toEqual([]);
});

test("add refuses a Clerk as tx, and a timeout beside tx", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  await expect(queue.add(1, { tx: kv })).rejects.toThrow("tx must be");
  await expect(kv.transaction((tx) => queue.add(1, { tx, timeoutMs: 5 }))).rejects.toThrow(
    "pass them to the transaction",
  );
});

test.each([
  { concurrency: 0 },
  { concurrency: "4" },
  { attempts: 0 },
  { backoffMs: -1 },
  { backoffMs: { type: "exponential" } },
  { ttlMs: 5 },
  { onError: "log" },
  { onDead: "log" },
  { taskTimeoutMs: 0 },
  { retries: 3 },
])("work refuses %j at once", async (options) => {
  await using kv = await openStore();
  const [name] = Object.keys(options);
  expect(() => openQueue(kv, NAME).work(() => {}, options)).toThrow(name);
});

test("retry refuses a key that is not one of the queue's dead letters", async () => {
  await using kv = await openStore();
  await kv.put("t/precious", "1");
  await expect(openQueue(kv, NAME).retry("t/precious")).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  expect(await kv.get("t/precious")).toBe("1");
});
