// A work queue: any process adds tasks, and each task goes to one worker at a time, in the order in which they are due.
// A worker claims a task with a key on its lease. If the worker dies, its claims expire and others take the tasks. So a
// task can start twice, but only the worker that still has the claim can finish it.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { realpathSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

// All keys are in one folder, so the queue also works in a sharded store.
const taskKey = (slot) => `mail/tasks/${slot}`;
const claimKey = (slot) => `mail/claims/${slot}`;
const padded = (number) => String(number).padStart(16, "0");
/** A worker looks for an unclaimed task among this many, so it must exceed the number of workers. */
const WINDOW = 100;
const MAX_ATTEMPTS = 3;
const FIRST_RETRY_MS = 100;
/** An idle worker reads the wall clock at least this often, because it may have been adjusted. */
const MAX_WAIT_MS = 60_000;
/**
 * A worker starts over after these errors. In an outage, calls time out if the Clerk has a `timeoutMs`. After a pause,
 * the servers may have dropped the worker's lease, its session, or the revision that it watches from.
 */
const PASSING_ERRORS = ["TIMEOUT", "LEASE_ENDED", "SESSION_EXPIRED", "COMPACTED"];

/**
 * Returns the write that queues a job. Its slot starts with the due time, so delayed tasks sort behind those that are
 * ready.
 */
function schedule(job, delayMs) {
  const dueMs = Math.ceil(Date.now() + delayMs);
  return ["put", taskKey(`${padded(dueMs)}-${job.id}-${job.attempt}`), JSON.stringify({ ...job, dueMs })];
}

/** Adds a task. Its delay is only as exact as the agreement between the processes' clocks. */
export async function enqueue(clerk, task, { delayMs = 0 } = {}) {
  const id = padded(await clerk.increment("mail/last-id"));
  await clerk.compare([], [schedule({ id, task, attempt: 1 }, delayMs)]);
}

/** Waits for a task that is due and that no other worker has, and claims it. */
async function claim(clerk, lease, worker, signal) {
  for (;;) {
    const { entries, revision } = await clerk.list(taskKey(""), { limit: WINDOW, signal });
    const { entries: claims } = await clerk.list(claimKey(""), { keysOnly: true, signal });
    const claimed = new Set(claims.map(({ key }) => key));
    let waitMs = MAX_WAIT_MS;
    for (const entry of entries) {
      const slot = entry.key.slice(taskKey("").length);
      if (claimed.has(claimKey(slot))) continue;
      const job = JSON.parse(entry.value);
      const remainingMs = job.dueMs - Date.now();
      if (remainingMs > 0) {
        waitMs = Math.min(waitMs, remainingMs);
        break;
      }
      const isFree = [
        [entry.key, "version", "=", entry.version],
        [claimKey(slot), "version", "=", 0],
      ];
      const { ok } = await clerk.compare(isFree, [["put", claimKey(slot), worker, { lease }]]);
      if (ok) return { slot, job };
    }
    await waitForChange(clerk, revision, waitMs, signal);
  }
}

/** Waits for at most `waitMs`. A new task, a finished one and an expired claim all change the folder. */
async function waitForChange(clerk, revision, waitMs, signal) {
  const changes = clerk.watch("mail/", { from: revision + 1, signal })[Symbol.asyncIterator]();
  const timer = setTimeout(() => changes.return(), waitMs);
  try {
    await changes.next();
  } finally {
    clearTimeout(timer);
    await changes.return();
  }
}

/** Returns the write that gives up on a job. */
function deadLetter({ id, task }, error) {
  return ["put", `mail/failed/${id}`, JSON.stringify({ task, error: String(error) })];
}

/** Returns the write that keeps a job's result for an hour: text and bytes as they are, and anything else as JSON. */
function success(job, result) {
  try {
    const isValue = typeof result === "string" || result instanceof Uint8Array;
    return ["put", `mail/results/${job.id}`, isValue ? result : JSON.stringify(result ?? null), { ttlMs: 3_600_000 }];
  } catch (error) {
    // The handler has done its work, so a retry would do it twice.
    return deadLetter(job, error);
  }
}

/**
 * Runs a job, and returns the write that records its outcome: a result, a retry with exponential backoff, or a dead
 * letter.
 */
async function run(job, handle, signal) {
  const { task, attempt } = job;
  try {
    return success(job, await handle(task, signal));
  } catch (error) {
    // A lost lease is not the task's fault, so it costs no attempt.
    signal.throwIfAborted();
    if (attempt === MAX_ATTEMPTS) return deadLetter(job, error);
    return schedule({ ...job, attempt: attempt + 1 }, FIRST_RETRY_MS * 2 ** (attempt - 1));
  }
}

/** Replaces a task with its outcome, if the worker still has the claim. */
async function finish(clerk, worker, { slot, job }, outcome) {
  const hasClaim = [[claimKey(slot), "value", "=", worker]];
  const commit = (write) => clerk.compare(hasClaim, [["delete", taskKey(slot)], ["delete", claimKey(slot)], write]);
  try {
    await commit(outcome);
  } catch (error) {
    // A result that the store refuses would otherwise stop every worker in turn.
    if (!["VALUE_TOO_LARGE", "INVALID_ARGUMENT"].includes(error.code)) throw error;
    await commit(deadLetter(job, error));
  }
}

/**
 * Handles tasks until `signal` aborts. If `handle` throws, the task is retried, and after its last attempt moves to
 * `mail/failed/`. A task whose result cannot be stored moves there at once.
 */
export async function work(clerk, handle, signal) {
  while (!signal.aborted) await workUnderLease(clerk, handle, signal);
}

/**
 * Handles tasks until its lease ends or a call times out, as in a pause or an outage. Its claims end with the lease.
 */
async function workUnderLease(clerk, handle, signal) {
  const worker = randomUUID();
  let lease;
  try {
    lease = await clerk.lease({ ttlMs: 10_000, folder: "mail", signal });
    for (;;) {
      const claimed = await claim(clerk, lease, worker, signal);
      await finish(clerk, worker, claimed, await run(claimed.job, handle, lease.signal));
    }
  } catch (error) {
    const mayStartOver = lease?.signal.aborted || PASSING_ERRORS.includes(error?.code);
    if (!signal.aborted && !mayStartOver) throw error;
  } finally {
    await lease?.release();
  }
}

async function main() {
  const { openStore } = await import("kvraft/server");
  // In production, each process calls `const client = connect()`, uses `client.clerk`, and ends with `client.close()`.
  const clerk = await openStore();
  const stop = new AbortController();
  const TASKS = 20;
  for (let number = 1; number < TASKS; number++) await enqueue(clerk, { to: `customer ${number}` });
  await enqueue(clerk, { to: "a late customer" }, { delayMs: 200 });

  const busy = new Set(["customer 1"]);
  async function send({ to }, signal) {
    if (!busy.delete(to)) return sleep(10, `sent to ${to}`, { signal });
    console.log(`the first attempt to reach ${to} has failed`);
    throw new Error(`cannot reach ${to}`);
  }
  const workers = [1, 2, 3].map(() => work(clerk, send, stop.signal));

  for await (const { values } of clerk.follow("mail/results/")) {
    if (values.size < TASKS) continue;
    console.log(`three workers have finished all ${values.size} tasks`);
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
