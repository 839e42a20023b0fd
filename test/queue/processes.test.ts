// @module-tag slow
// The packaged queue in real processes, which are killed or block their event loops.

import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import { openQueue } from "../../queue/index.js";
import { scratch } from "../harness/process/nodes.js";
import { BUILT_SERVER } from "../harness/process/processes.js";
import { share, sharer } from "../harness/process/sharers.js";
import { until } from "../harness/waiting.js";
import { deadLettersOf, EMPTY, NAME, range, untilDrained } from "./story.js";

const WAIT_MS = 120_000;

/** Starts a process with one worker. `handler` is source text. */
const startWorker = (dataDir: string, handler: string, options: object) =>
  sharer(
    dataDir,
    `openQueue(kv, "${NAME}").work(${handler}, { onError() {}, onDead() {}, ...${JSON.stringify(options)} }); stay()`,
    {
      before: `import { openQueue } from "${new URL("queue.js", BUILT_SERVER)}";
      import { incrementOnCommit } from "${BUILT_SERVER}"`,
    },
  );

const COUNT = "({ data, finish }) => finish((tx) => incrementOnCommit(tx, `t/done/${data}`))";

test("under load, each task commits once, although the workers and the store's owner are killed", async () => {
  const dataDir = scratch();
  const start = () => startWorker(dataDir, COUNT, { concurrency: 32, ttlMs: 3000 });
  const workers = [await start(), await start()];
  const kv = await share(dataDir);
  const queue = openQueue(kv, NAME);

  const ROUNDS = 3;
  const TASKS = 1000;
  for (const round of range(ROUNDS)) {
    const adding = Promise.all(range(TASKS).map((n) => queue.add(round * TASKS + n)));
    await until(WAIT_MS, "the round's tasks run", () => kv.read(`t/done/${round * TASKS + 100}`));
    await workers.shift().kill();
    workers.push(await start());
    await adding;
  }
  await untilDrained(queue, { sleep });

  const { entries } = await kv.list("t/done/");
  expect([entries.length, new Set(entries.map(({ value }) => value))]).toEqual([ROUNDS * TASKS, new Set(["1"])]);
  expect(await queue.counts()).toEqual(EMPTY);
});

test("a task that kills its process becomes the only dead letter", async () => {
  const dataDir = scratch();
  const kv = await share(dataDir);
  const queue = openQueue(kv, NAME);
  // Nine crashes lie behind it, which would take half an hour.
  await kv.put(`${NAME}/.tasks/ready/00000000000001-a/9.10.0.9.0/`, '"killer"');
  for (const n of range(4)) await queue.add(n);

  const handler = `(task) => task.data === "killer" ? process.kill(process.pid, "SIGKILL") : (${COUNT})(task)`;
  const start = () => startWorker(dataDir, handler, { concurrency: 8, attempts: 1, ttlMs: 2000 });
  await (
    await start()
  ).ended;
  await start();
  await untilDrained(queue, { sleep });

  expect((await deadLettersOf(queue)).map(({ data }) => data)).toEqual(["killer"]);
  expect((await kv.list("t/done/")).entries.map(({ value }) => value)).toEqual(["1", "1", "1", "1"]);
});

test("other processes go on while a handler blocks the dispatcher's event loop for good", async () => {
  const dataDir = scratch();
  const kv = await share(dataDir);
  const queue = openQueue(kv, NAME);
  const block = `() => { console.log("blocked"); Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0); }`;
  const dispatcher = await startWorker(dataDir, block, { ttlMs: 3_600_000 });
  await queue.add("blocks");
  await dispatcher.nextLine();

  await startWorker(dataDir, COUNT, {});
  await queue.add("next");
  await until(WAIT_MS, "the other process has run a task", () => kv.read("t/done/next"));
  expect(await queue.counts()).toEqual({ ...EMPTY, running: 1 });
});

/** Runs a program that has nothing but its worker to keep it alive, and resolves to its exit code and its last line. */
async function runAlone(code: string): Promise<[number, string]> {
  const before = `import { openQueue } from "${new URL("queue.js", BUILT_SERVER)}"`;
  const program = await sharer(scratch(), `const queue = openQueue(kv, "q"); await queue.add(1); ${code}`, { before });
  const line = await program.nextLine();
  return [await program.ended, line];
}

test("on a shared store, a worker that has lost its lease keeps its process alive, and a closed one does not", async () => {
  const code = `const worker = queue.work(({ attempt, signal }) => {
      if (attempt === 1) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
      signal.throwIfAborted();
      worker.close().then(() => console.log("done"));
    }, { ttlMs: 2000, onError() {} })`;
  expect(await runAlone(code)).toEqual([0, "done"]);
});

test("on a shared store, close keeps the process alive until its timeout", async () => {
  const code = `const worker = queue.work(() => {
      worker.close({ timeoutMs: 500 }).catch((error) => console.log(error.code));
      return new Promise(() => {});
    })`;
  expect(await runAlone(code)).toEqual([0, "TIMEOUT"]);
});

test("on a shared store, close keeps the process alive for a handler that has outlived its lease", async () => {
  const code = `const worker = queue.work(() => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
      worker.close().then(() => console.log("done"));
      return new Promise((resolve) => setTimeout(resolve, 2000).unref());
    }, { ttlMs: 2000, onError() {} })`;
  expect(await runAlone(code)).toEqual([0, "done"]);
});
