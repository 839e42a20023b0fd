// @module-tag slow
// The queue on each kind of Clerk.

import { once } from "node:events";

import { expect } from "vitest";

import { incrementOnCommit } from "../../kvraft/index.js";
import { openQueue } from "../../queue/index.js";
import { onEveryClerk } from "../kvraft/contract/clerks.js";
import { ascending, deadLettersOf, EMPTY, NAME, QUIET, range, untilDrained } from "./story.js";

onEveryClerk("tasks are added, retried, finished once, buried and revived", async ({ kv, another, clock }) => {
  const queue = openQueue<number>(kv, NAME);
  await Promise.all(range(18).map((n) => queue.add(n)));
  await queue.add(18, { delayMs: 50, id: "late" });
  await kv.transaction((tx) => queue.add(19, { tx }));
  expect(await queue.add(99, { id: "late" })).toBe(false);

  let isBroken = true;
  const errors: unknown[] = [];
  const handler = ({ data, attempt, finish }) => {
    if ((data === 1 && attempt === 1) || (data === 2 && isBroken)) throw new Error(`no ${data}`);
    return finish((tx) => incrementOnCommit(tx, `t/done/${data}`));
  };
  const options = {
    concurrency: 4,
    attempts: 2,
    backoffMs: 5,
    ...QUIET,
    onError: (error) => errors.push(error.message),
  };
  const clerks = [kv, (await another?.()) ?? kv];
  const workers = clerks.map((clerk) => openQueue<number>(clerk, NAME).work(handler, options));
  await untilDrained(queue, clock);
  const letters = await deadLettersOf(queue);
  expect(letters).toMatchObject([{ data: 2, attempt: 2, error: "Error: no 2" }]);

  isBroken = false;
  expect([await queue.retry(letters[0].key), await queue.retry(letters[0].key)]).toEqual([true, false]);
  await untilDrained(queue, clock);
  await Promise.all(workers.map((worker) => worker.close()));

  const { entries } = await kv.list("t/done/");
  expect(ascending(entries.map(({ key }) => Number(key.slice("t/done/".length))))).toEqual(range(20));
  expect(new Set(entries.map(({ value }) => value))).toEqual(new Set(["1"]));
  expect(errors.toSorted()).toEqual(["no 1", "no 2", "no 2"]);
  expect(await queue.counts()).toEqual(EMPTY);
  expect((await kv.list(`${NAME}/`)).entries.map(({ key }) => key)).toEqual([`${NAME}/.ids/late`]);
});

onEveryClerk("closing the Clerk ends its worker quietly, and aborts the running task", async ({ kv }) => {
  const queue = openQueue(kv, NAME);
  await queue.add("long");
  let onStart;
  const started = new Promise<AbortSignal>((resolve) => (onStart = resolve));
  const worker = queue.work(({ signal }) => (onStart(signal), once(signal, "abort")));
  const signal = await started;

  await kv.close();
  expect(signal.reason).toMatchObject({ code: "LEASE_ENDED", cause: { code: "CLOSED" } });
  await worker.close();
});
