// @module-tag slow
// Workers on a store that is full, or has small limits.

import { setTimeout as sleep } from "node:timers/promises";

import { describe, expect, test } from "vitest";

import { openQueue } from "../../queue/index.js";
import { openStore } from "../../server/index.js";
import { until } from "../harness/waiting.js";
import { ascending, deadLettersOf, EMPTY, NAME, QUIET, range, tasksOf, untilDrained } from "./story.js";

/** Adds tasks until the store refuses one, and returns their number. */
async function fill(queue, options = (_n: number) => ({})): Promise<number> {
  for (let n = 0; ; n++) {
    const error = await queue.add({ n, text: "x".repeat(100) }, options(n)).then(
      () => null,
      (error) => error,
    );
    if (error === null) continue;
    expect(error.code).toBe("STORE_FULL");
    return n;
  }
}

const FULL = [{ maxKeys: 300 }, { maxStateBytes: 100_000 }];

test.each(FULL)("new workers drain a store that is full at %j, although each task fails once", async (limit) => {
  await using kv = await openStore(limit);
  const queue = openQueue(kv, NAME);
  const count = await fill(queue);
  const errors = new Set<string>();
  const handler = async ({ data, attempt, finish }) => {
    if (attempt === 1) throw new Error("not yet");
    await finish((tx) => tx.put(`t/${data.n}`, ""));
  };
  const options = { concurrency: 16, backoffMs: 200, onError: (error) => errors.add(error.message) };
  const workers = range(3).map(() => queue.work(handler, options));
  await untilDrained(queue, { sleep });
  await Promise.all(workers.map((worker) => worker.close()));

  expect(errors).toEqual(new Set(["not yet"]));
  const { entries } = await kv.list("t/");
  expect(ascending(entries.map(({ key }) => Number(key.slice(2))))).toEqual(range(count));
});

test("a worker whose claims would not fit into the reserve takes fewer tasks at a time", async () => {
  await using kv = await openStore({ maxStateBytes: 1_000_000 });
  const queue = openQueue(kv, NAME);
  const count = await fill(queue, (n) => ({ id: String(n).padEnd(256, "x") }));
  let done = 0;
  await using _worker = queue.work(() => done++, { concurrency: 1000, ...QUIET });
  await untilDrained(queue, { sleep });
  expect(done).toBe(count);
});

test("a finish that grows a full store leaves room for locks, and waits for room without using up its attempts", async () => {
  await using kv = await openStore({ maxKeys: 300 });
  const queue = openQueue(kv, NAME);
  await fill(queue);
  const handler = ({ id, finish }) => finish((tx) => range(3).forEach((i) => tx.put(`t/made/${id}/${i}`, "")));
  const codes = [];
  await using _worker = queue.work(handler, { concurrency: 8, attempts: 1, onError: ({ code }) => codes.push(code) });
  await until(60_000, "tasks are refused", () => codes.length > 50);
  await kv.withLock("cleanup", () => {});
  expect([new Set(codes), (await queue.counts()).dead]).toEqual([new Set(["STORE_FULL"]), 0]);
});

describe.each(FULL)("in a store that is full at %j", (limit) => {
  const fail = () => Promise.reject(new Error(`502 Bad Gateway: ${"<p>try again later</p>".repeat(40)}`));

  test.each([
    ["dead letters", { attempts: 1 }, "dead"],
    ["retries", { backoffMs: 3_600_000 }, "delayed"],
  ])("%s leave room for locks, jobs and new workers", async (_, options, state) => {
    await using kv = await openStore(limit);
    const queue = openQueue(kv, NAME);
    const count = await fill(queue, (n) => (n % 2 === 0 ? { id: String(n) } : {}));
    await using _worker = queue.work(fail, { concurrency: 16, ...QUIET, ...options });
    await until(60_000, "all tasks have failed", async () => (await queue.counts())[state] === count);

    await kv.withLock("cleanup", () => {});
    await new Promise((resolve, onError) => kv.every("sweep", 10, resolve, { onError }));
    await using _second = queue.work(fail);
    await until(60_000, "the new worker registers", async () => (await queue.status()).workers.length === 2);

    await queue.pause();
    const [first, second] = await tasksOf(queue);
    expect(first.error).toContain("502");
    if (state === "dead") expect(await queue.retry((await tasksOf(queue)).at(-1).key)).toBe(true);
    expect(await queue.remove(second.id)).toBe(true);
    expect(await queue.clear({ state })).toBe(count - (state === "dead" ? 2 : 1));
    await queue.resume();
  });
});

test.each([
  ["dead letters", { attempts: 1 }, "dead"],
  ["retries", { backoffMs: 3_600_000 }, "delayed"],
])("the errors of %s leave a full store room for a finish that grows it", async (_, options, state) => {
  await using kv = await openStore({ maxStateBytes: 100_000 });
  const queue = openQueue(kv, NAME);
  const other = openQueue(kv, "t/other");
  await other.add(1);
  const count = await fill(queue);
  const fail = () => Promise.reject(new Error("x".repeat(200)));
  await using _failing = queue.work(fail, { concurrency: 16, ...QUIET, ...options });
  await until(60_000, "all tasks have failed", async () => (await queue.counts())[state] === count);

  await new Promise((resolve, onError) => {
    other.work(({ finish }) => finish((tx) => tx.put("t/made", "x".repeat(1000))).then(resolve), { onError });
  });
  expect(await kv.get("t/made")).toHaveLength(1000);
});

test("a move keeps the length of a task's key and of its id's record", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  await queue.add(1, { id: "a" });
  const sizes = new Set<number>();
  const measure = async () => {
    const entries = (await kv.list(`${NAME}/.`)).entries.filter(({ key }) => /\.(tasks|ids)\//.test(key));
    sizes.add(entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0));
    throw new Error("no");
  };
  await using _worker = queue.work(measure, { attempts: 120, backoffMs: 0, ...QUIET });
  await until(60_000, "the task is dead", async () => (await queue.counts()).dead === 1);
  expect(sizes.size).toBe(1);
});

test("tasks of 0.14.0, whose keys would grow, still reach their last attempts in a full store", async () => {
  await using kv = await openStore({ maxStateBytes: 100_000 });
  const queue = openQueue(kv, NAME);
  const putOld = (n: number) => kv.put(`${NAME}/.tasks/ready/00000000000001-${n}/0.1.0.0.0/`, "1");
  const count = await fill({ add: ({ n }) => putOld(n) });
  // These take the part of the reserve that longer keys may use.
  await Promise.all(range(140).map(() => kv.lease()));
  await using _worker = queue.work(() => Promise.reject(new Error("no")), {
    concurrency: 16,
    attempts: 2,
    backoffMs: 3_600_000,
    ...QUIET,
  });
  await until(60_000, "all tasks are dead", async () => (await queue.counts()).dead === count);
});

test("an id or a key that looks like a worker's gets no part of the reserve", async () => {
  await using kv = await openStore({ maxKeys: 20 });
  const queue = openQueue(kv, NAME);
  await fill(queue);
  const key = "sessions/.workers/x";
  const writes = [
    ...["a/.workers/b", ".tasks/b"].map((id) => queue.add(1, { id })),
    kv.put(key, ""),
    kv.compare([[key, "version", "=", 0]], [["put", "files/.env", ""]]),
    kv.put(key, "", { ttlMs: 1000 }),
    kv.transaction(async (tx) => tx.put(key, await tx.get(key))),
  ];
  expect((await Promise.allSettled(writes)).map(({ reason }) => reason?.code)).toEqual(writes.map(() => "STORE_FULL"));
});

test("a task of the largest size that the store takes is retried and buried, at any concurrency", async () => {
  await using kv = await openStore({ maxValueBytes: 1024 });
  const queue = openQueue(kv, NAME);
  const data = "x".repeat(1022);
  await Promise.all(range(100).map(() => queue.add(data)));
  const fail = () => Promise.reject(new Error("no"));
  await using _worker = queue.work(fail, { concurrency: 100, attempts: 2, backoffMs: 0, ...QUIET });
  await untilDrained(queue, { sleep });
  expect(await queue.counts()).toEqual({ ...EMPTY, dead: 100 });
  expect((await deadLettersOf(queue))[0]).toMatchObject({ data, attempt: 2, error: "" });
});
