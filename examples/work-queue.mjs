// A work queue: any process adds tasks, and each task goes to one worker at a time, oldest first.
// A worker claims a task with a key on its lease. If the worker dies, its claims expire and others take the tasks. So a task can
// start twice, but only the worker that still has the claim can finish it.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { realpathSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

// All keys are in one folder, so the queue also works in a sharded store.
const taskKey = (id) => `mail/tasks/${id}`;
const claimKey = (id) => `mail/claims/${id}`;
/** A worker looks for an unclaimed task among this many, so it must exceed the number of workers. */
const WINDOW = 100;

export async function enqueue(clerk, task) {
  const id = String(await clerk.increment("mail/last-id")).padStart(16, "0");
  await clerk.putJSON(taskKey(id), task);
}

/** Waits for a task that no other worker has, and claims it. */
async function claim(clerk, lease, worker, signal) {
  for (;;) {
    const { entries, revision } = await clerk.list(taskKey(""), { limit: WINDOW, signal });
    const { entries: claims } = await clerk.list(claimKey(""), { keysOnly: true, signal });
    const claimed = new Set(claims.map(({ key }) => key));
    for (const { key, value, version } of entries) {
      const id = key.slice(taskKey("").length);
      if (claimed.has(claimKey(id))) continue;
      const isFree = [
        [key, "version", "=", version],
        [claimKey(id), "version", "=", 0],
      ];
      const { ok } = await clerk.compare(isFree, [["put", claimKey(id), worker, { lease }]]);
      if (ok) return { id, task: JSON.parse(value) };
    }
    // A new task, a finished one and an expired claim all change the folder.
    for await (const _ of clerk.watch("mail/", { from: revision + 1, signal })) break;
  }
}

/** Handles tasks until `signal` aborts. A task whose `handle` throws stays in the queue, and the error ends this worker. */
export async function work(clerk, handle, signal) {
  while (!signal.aborted) await workUnderLease(clerk, handle, signal);
}

/** Handles tasks until its lease ends, as it does in a long pause or partition. Its claims end with the lease. */
async function workUnderLease(clerk, handle, signal) {
  const worker = randomUUID();
  const lease = await clerk.lease({ ttlMs: 10_000, folder: "mail" });
  try {
    for (;;) {
      const { id, task } = await claim(clerk, lease, worker, signal);
      const result = await handle(task, lease.signal);
      const finish = [
        ["delete", taskKey(id)],
        ["delete", claimKey(id)],
        ["put", `mail/results/${id}`, result, { ttlMs: 3_600_000 }],
      ];
      await clerk.compare([[claimKey(id), "value", "=", worker]], finish);
    }
  } catch (error) {
    // After a pause, the servers may report the end of the lease before its signal does, or have compacted the watch's revision.
    const hasFallenBehind = lease.signal.aborted || ["LEASE_ENDED", "COMPACTED"].includes(error?.code);
    if (!signal.aborted && !hasFallenBehind) throw error;
  } finally {
    await lease.release();
  }
}

async function main() {
  const { openStore } = await import("kvraft/server");
  // In production, each process calls `const client = connect()`, uses `client.clerk`, and ends with `client.close()`.
  const clerk = await openStore();
  const stop = new AbortController();
  const TASKS = 20;
  for (let number = 1; number <= TASKS; number++) await enqueue(clerk, { to: `customer ${number}` });

  const failing = work(clerk, ({ to }) => Promise.reject(new Error(`cannot reach ${to}`)), stop.signal);
  await failing.catch((error) => console.log(`a worker has failed: ${error.message}`));
  const send = async ({ to }, signal) => sleep(10, `sent to ${to}`, { signal });
  const workers = [1, 2, 3].map(() => work(clerk, send, stop.signal));

  for await (const { values } of clerk.follow("mail/results/")) {
    if (values.size < TASKS) continue;
    console.log(`three others have finished all ${values.size} tasks`);
    assert.equal(new Set(values.values()).size, TASKS);
    break;
  }
  stop.abort();
  await Promise.all(workers);
  assert.deepEqual((await clerk.list(taskKey(""))).entries, []);
  await clerk.close();
}

// A test imports the functions above without running this.
if (process.argv[1] && realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) await main();
