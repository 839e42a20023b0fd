// Times the calls that inspect and steer a queue, with a large backlog and many busy workers, on an `openStore`.

import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { openQueue, type TaskInfo, type TaskStateName } from "kvraft/queue";
import { openStore } from "kvraft/server";
import { beginBenchmark } from "./lib/command.js";
import { grouped, markdownTable } from "./lib/figures.js";

const options = beginBenchmark({
  tasks: ["100000", "ready tasks; every second one has an id"],
  workers: ["200", "workers, each with four tasks that never end"],
});
const tasks = Number(options.tasks);
const workers = Number(options.workers);
const CONCURRENCY = 4;
const BATCH = 1000;

const dataDir = mkdtempSync(join(options.dir, "queue-"));
const kv = await openStore({ dataDir });
const queue = openQueue<number>(kv, "acme/mail");
for (let start = 0; start < tasks; start += BATCH) {
  const numbers = Array.from({ length: BATCH }, (_, i) => start + i);
  await Promise.all(numbers.map((n) => queue.add(n, { id: n % 2 === 0 ? `task-${n}` : undefined })));
}
for (let i = 0; i < workers; i++) queue.work(() => new Promise(() => {}), { concurrency: CONCURRENCY });
while ((await queue.counts()).running < workers * CONCURRENCY) await sleep(200);

/** Returns the last task that it has listed. */
async function list(state: TaskStateName, limit = Infinity): Promise<TaskInfo<number>> {
  let last: TaskInfo<number> | undefined;
  for await (last of queue.tasks({ state })) if (--limit === 0) break;
  return last as TaskInfo<number>;
}

const rows = [["call", "ms", "CPU ms"]];
async function time<T>(name: string, call: () => Promise<T>): Promise<T> {
  const startMs = performance.now();
  const cpuBefore = process.cpuUsage();
  const result = await call();
  const { user, system } = process.cpuUsage(cpuBefore);
  rows.push([name, grouped(performance.now() - startMs), grouped((user + system) / 1000)]);
  return result;
}

await time("counts", () => queue.counts());
await time("status", () => queue.status());
await time("tasks: all running ones", () => list("running"));
const early = await time("tasks: the first 20 ready ones", () => list("ready", 20));
const last = await time("tasks: all ready ones", () => list("ready"));
await time("remove by the id of add", () => queue.remove(`task-${tasks - 2}`));
await time("remove by a key", () => queue.remove(early.key));
await time("remove by a generated id", () => queue.remove(last.id));
await time("clear the ready tasks", () => queue.clear({ state: "ready" }));
console.log(markdownTable(rows));
await kv.close();
rmSync(dataDir, { recursive: true });
