// @module-tag slow
// Seeing and steering a queue under live workers.

import { hostname } from "node:os";

import { describe, expect, test } from "vitest";

import { openQueue, TaskError } from "../../queue/index.js";
import { openStore } from "../../server/index.js";
import { onEveryClerk } from "../kvraft/contract/clerks.js";
import { dataOf, EMPTY, forever, NAME, queueStory, QUIET, range, tasksOf, untilAborted } from "./story.js";

/** Pauses the queue with a task in each state, whose id and data are that state, and one that has failed once. */
async function fillStates(queue, clock) {
  const signals = [];
  const handler = ({ data, signal }) => {
    if (data === "dead") throw new TaskError("HTTP 400", { retry: false });
    if (data === "failed") throw new TaskError("HTTP 429", { retry: 600_000 });
    signals.push(signal);
    return forever();
  };
  for (const id of ["dead", "failed", "running"]) await queue.add(id, { id });
  await queue.add("delayed", { id: "delayed", delayMs: 3_600_000 });
  const worker = queue.work(handler, QUIET);
  while (signals.length === 0) await clock.sleep(10);
  // The pause keeps the worker from prefetching the last task.
  await queue.pause();
  await queue.add("ready", { id: "ready" });
  return { signals, stop: () => worker.close({ timeoutMs: 0 }).catch(() => {}) };
}

onEveryClerk("tasks are listed, paused, retried, removed and cleared", async ({ kv, clock }) => {
  const queue = openQueue(kv, NAME);
  const { signals, stop } = await fillStates(queue, clock);
  expect(await tasksOf(queue)).toMatchObject([
    { id: "running", state: "running", attempt: 1, worker: { running: 1 }, sinceMs: expect.any(Number) },
    { id: "ready", state: "ready", data: "ready", error: "" },
    { id: "failed", state: "delayed", attempt: 2, failures: 1, error: "TaskError: HTTP 429" },
    { id: "delayed", state: "delayed" },
    { id: "dead", state: "dead", failures: 1, error: "TaskError: HTTP 400" },
  ]);
  expect(await queue.status()).toMatchObject({ paused: true, workers: [{ running: 1 }] });

  const [{ key }] = await tasksOf(queue, "dead");
  expect(await kv.transaction((tx) => queue.retry(key, { tx }))).toBe(true);
  expect([await queue.remove("running"), await queue.remove("running")]).toEqual([true, false]);
  await untilAborted(signals[0]);
  expect(await queue.clear({ state: "ready" })).toBe(2);
  expect(await queue.clear({ state: "delayed" })).toBe(2);
  await queue.resume();
  await stop();
  expect(await queue.counts()).toEqual(EMPTY);
  for (const part of [".ids", ".errors", ".paused"]) expect((await kv.list(`${NAME}/${part}`)).entries).toEqual([]);
});

describe("tasks and status", () => {
  test("a running task names its worker's host and process, also through a wrapper", async () => {
    await using kv = await openStore();
    for (const [name, clerk] of Object.entries({ plain: kv, wrapped: { ...kv } })) {
      const queue = openQueue(clerk, name);
      await queue.add(1);
      await new Promise((onStart) => queue.work(() => new Promise(() => onStart(null)), QUIET));
      const worker = { host: hostname().slice(0, 64), pid: process.pid, concurrency: 1, running: 1 };
      expect(await tasksOf(queue, "running")).toMatchObject([{ worker }]);
    }
  });

  test("ready tasks of both lanes come in the order in which they were due", () =>
    queueStory(async ({ queue, sleep }) => {
      for (const n of range(600)) await Promise.all([queue.add(n, { delayMs: n % 3 === 0 ? 1 : 0 }), sleep(5)]);
      await queue.add("later", { delayMs: 60_000 });
      expect(await dataOf(queue, "ready")).toEqual(range(600));
    }));

  test("the wait is that of the oldest task that is due and does not run, also with no worker left", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const waitS = async () => Math.floor((await queue.status()).waitMs / 1000);
      await queue.add("later", { delayMs: 3_600_000 });
      const program = spawn(forever);
      await queue.add("runs");
      await sleep(20_000);
      expect(await waitS()).toBe(0);
      await queue.add("waits", { delayMs: 5000 });
      await sleep(12_000);
      expect(await waitS()).toBe(7);
      program.crash();
      await sleep(18_000);
      expect([await waitS(), (await queue.status()).workers]).toEqual([50, []]);
    }));
});

describe("remove", () => {
  test.each([{ id: "mine" }, {}])("a running task with %j aborts, cannot finish, and frees its slot", (options) =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      const tasks = [];
      const errors = [];
      spawn((task) => (tasks.push(task), task.data === "next" || forever()), {
        onError: (error) => errors.push(error),
      });
      await queue.add("hangs", options);
      await queue.add("next");
      await sleep(1000);
      expect(await queue.remove(tasks[0].id)).toBe(true);
      await expect(tasks[0].finish((tx) => tx.put("t/k", ""))).rejects.toMatchObject({ code: "LEASE_ENDED" });
      await sleep(4500);
      expect(tasks[0].signal.reason).toMatchObject({
        code: "LEASE_ENDED",
        message: expect.stringContaining("removed"),
      });
      expect([tasks.length, errors, await kv.get("t/k"), await queue.counts()]).toEqual([2, [], "", EMPTY]);
    }),
  );

  test("it frees the slot of a handler that hangs in the body of its finish", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      spawn(({ data, finish }) => data === "next" || finish(forever));
      for (const id of ["hangs", "next"]) await queue.add(id, { id });
      await sleep(1000);
      await queue.remove("hangs");
      await sleep(5000);
      expect(await queue.counts()).toEqual(EMPTY);
    }));

  test("it takes a key, also of a task that has moved since", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      for (const data of ["stays", "moves", "kept"]) await queue.add(data);
      const [stays, moves] = await tasksOf(queue);
      expect([await queue.remove(stays.key), await queue.remove(stays.key)]).toEqual([true, false]);
      spawn(() => Promise.reject(new Error("no")), { backoffMs: 600_000 });
      await sleep(1000);
      expect([await queue.remove(moves.key), await dataOf(queue)]).toEqual([true, ["kept"]]);
    }));

  test("it refuses an id that a dead letter and a later task have, and takes the letter's key", () =>
    queueStory(async ({ kv, queue }) => {
      const key = `${NAME}/.dead/00000000000001-old/1.1.1.0.0/a`;
      await kv.put(key, '"letter"');
      await queue.add("task", { id: "a" });
      await expect(queue.remove("a")).rejects.toThrow(key);
      expect([await queue.remove(key), await dataOf(queue), await queue.add(1, { id: "a" })]).toEqual([
        true,
        ["task"],
        false,
      ]);
      expect(await queue.remove("a")).toBe(true);
    }));

  test("it frees the id of a task that 0.14.0 has added", () =>
    queueStory(async ({ kv, queue }) => {
      await kv.put(`${NAME}/.tasks/ready/00000000000001-old/0.1.0.0.0/a`, "1");
      await kv.put(`${NAME}/.ids/a`, "", { ttlMs: 86_400_000 });
      const reschedule = async (tx) => [await queue.remove("a", { tx }), await queue.add(2, { id: "a", tx })];
      expect([await kv.transaction(reschedule), await dataOf(queue)]).toEqual([[true, true], [2]]);
    }));

  test("a handler that goes on after its finish is not taken for a removed one", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      let signal;
      spawn((task) => task.finish(() => void (signal = task.signal)).then(forever));
      await queue.add(1);
      await sleep(10_000);
      expect(signal.aborted).toBe(false);
    }));

  test("the late return of a removed task's handler leaves the next task its id", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      spawn(() => sleep(1500));
      await queue.add("old", { id: "a" });
      await sleep(1000);
      await queue.remove("a");
      expect(await queue.add("new", { id: "a", delayMs: 7 * 86_400_000 })).toBe(true);
      await sleep(3000);
      expect((await kv.entry(`${NAME}/.ids/a`)).ttlMs).toBeGreaterThan(8 * 86_400_000);
    }));

  test("in a transaction it takes effect with the commit, and sees that transaction's other calls", () =>
    queueStory(async ({ kv, queue }) => {
      await queue.add("first", { id: "a" });
      await queue.add("unnamed");
      const [, { id }] = await tasksOf(queue);
      const cancel = kv.transaction((tx) => queue.remove("a", { tx }).then(() => Promise.reject(new Error("no"))));
      await expect(cancel).rejects.toThrow("no");

      const results = await kv.transaction((tx) =>
        Promise.all([
          ...[id, id, "a", "a"].map((each) => queue.remove(each, { tx })),
          queue.add("second", { id: "a", tx }),
          queue.remove("a", { tx }),
          queue.add("third", { id: "a", tx }),
        ]),
      );
      expect([results, await dataOf(queue)]).toEqual([[true, false, true, false, true, true, true], ["third"]]);
    }));

  test("it finds a task that has moved since its transaction's first read", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      await queue.add("fails");
      const [{ id }] = await tasksOf(queue);
      let runs = 0;
      const removed = await kv.transaction(async (tx) => {
        await tx.get("t/first");
        if (++runs === 1) spawn(() => Promise.reject(new Error("no")), { backoffMs: 600_000 });
        await sleep(1000);
        return await queue.remove(id, { tx });
      });
      expect([removed, runs, await queue.counts()]).toEqual([true, 2, EMPTY]);
    }));
});

describe("clear", () => {
  test.each(["running", "ready", "delayed", "dead"])("it removes the %s tasks, and no others", (state) =>
    queueStory(async ({ cluster, queue }) => {
      await fillStates(queue, cluster.clock);
      const before = await queue.counts();
      expect(await queue.clear({ state })).toBe(before[state]);
      expect(await queue.counts()).toEqual({ ...before, [state]: 0 });
      expect(await queue.add("again", { id: state })).toBe(true);
    }),
  );

  test("of the delayed tasks it spares the ready ones that fail meanwhile", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      await queue.add("reminder", { delayMs: 3_600_000 });
      await kv.transaction((tx) => Promise.all(range(500).map((n) => queue.add(n, { tx }))));
      spawn(() => sleep(50).then(() => Promise.reject(new Error("down"))), { concurrency: 8, backoffMs: 60_000 });
      await sleep(500);
      const { delayed } = await queue.counts();
      expect(await queue.clear({ state: "delayed" })).toBeLessThanOrEqual(delayed + 16);
      expect((await queue.counts()).ready).toBeGreaterThan(300);
    }));

  test("beside busy workers and a flood, it ends, and each earlier task has run or is removed", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      await kv.transaction((tx) =>
        Promise.all(range(2500).map((n) => queue.add(n, { tx, ...(n % 2 && { id: `${n}` }) }))),
      );
      let runs = 0;
      spawn(({ data }) => sleep(5).then(() => data === "flood" || runs++), { concurrency: 4 });
      await sleep(500);
      const flood = setInterval(() => void queue.add("flood"), 20);
      const removed = await queue.clear({ state: "ready" });
      clearInterval(flood);
      await sleep(10_000);
      expect(runs).toBeLessThan(500);
      expect(runs + removed).toBeGreaterThanOrEqual(2500);
      expect(await queue.counts()).toEqual(EMPTY);
    }));
});

test("two calls of retry in one transaction make one task", () =>
  queueStory(async ({ cluster, kv, queue }) => {
    await fillStates(queue, cluster.clock);
    const [{ key }] = await tasksOf(queue, "dead");
    const results = await kv.transaction((tx) => Promise.all([queue.retry(key, { tx }), queue.retry(key, { tx })]));
    expect([results, await dataOf(queue, "ready")]).toEqual([
      [true, false],
      ["ready", "dead"],
    ]);
  }));

describe("pause", () => {
  test("no task starts until resume, also after a restart, and a dead worker's task returns meanwhile", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const runs = [];
      const handler = ({ data, attempt }) => (runs.push(data), data !== "runs" || attempt > 1 || forever());
      const program = spawn(handler, { concurrency: 2 });
      await queue.add("runs");
      await sleep(1000);
      await queue.pause();
      await queue.add("ready");
      await queue.add("due", { delayMs: 1000 });
      await sleep(5000);
      program.crash();
      spawn(handler);
      await sleep(60_000);
      expect([runs, await tasksOf(queue)]).toMatchObject([["runs"], [{ attempt: 2 }, {}, {}]]);

      await queue.resume();
      await sleep(1000);
      expect(runs).toEqual(["runs", "runs", "ready", "due"]);
    }));

  test("it fails while a worker of 0.14.0 is registered", () =>
    queueStory(async ({ kv, queue, sleep }) => {
      await kv.put(`${NAME}/.workers/sdttm9dvcx000006`, "1", { ttlMs: 1000 });
      await expect(queue.pause()).rejects.toMatchObject({ code: "VERSION_TOO_LOW" });
      expect((await queue.status()).paused).toBe(false);
      await sleep(3000);
      await queue.pause();
    }));
});

test("each call refuses a surplus argument, and clear needs a state", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  const before = { add: [1], work: [forever], remove: ["id"], retry: ["key"] };
  for (const [name, method] of Object.entries(queue)) {
    const call = async () => await method(...(before[name] ?? []), {}, { delayMs: 5 });
    await expect(call(), name).rejects.toThrow(`${name} got an argument too many`);
  }
  expect(() => openQueue(kv, NAME, { attempts: 1 })).toThrow("an argument too many");
  for (const options of [undefined, { state: "waiting" }]) {
    await expect(queue.clear(options)).rejects.toThrow('must be "running"');
  }
});
