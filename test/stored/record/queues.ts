// Records stores whose queues have a task in every state. Each queue is named after its state.

import type { Clerk } from "../../../kvraft/index.js";
import type * as Queues from "../../../queue/index.js";
import type { Store } from "../../../server/index.js";
import { scratch } from "../../harness/process/nodes.js";
import { until } from "../../harness/waiting.js";
import { copyFiles, writeFiles, type Image } from "../fixture.js";
import { LIMIT, readView, WAIT_MS } from "../view.js";
import type { Writer } from "./old-cluster.js";
import { storeImage } from "./programs.js";

const QUIET = { onError() {}, onDead() {} };
const YEAR_MS = 365 * 86_400_000;
/** This outlasts the recording, and is shorter than the downtime before a test opens the image. */
const SOON_MS = 45_000;

export async function recordQueues({ library, load }: Writer): Promise<Image[]> {
  const { openQueue } = load("kvraft/queue") as typeof Queues;
  let dataDir = scratch();
  let kv = await library.openStore({ dataDir });
  const queueOf = (state: string) => openQueue<string>(kv, `queues/${state}`);

  /** Resolves to a worker once it runs the queue's task, which never finishes. */
  const hang = (state: string) =>
    new Promise<Queues.Worker>((resolve) => {
      const worker = queueOf(state).work(() => new Promise(() => resolve(worker)), QUIET);
    });

  /** Goes on with a copy of the files, as after a crash. */
  async function crash(): Promise<void> {
    dataDir = writeFiles(copyFiles(dataDir), scratch());
    await kv.close({ timeoutMs: 0 }).catch(() => {});
    kv = await library.openStore({ dataDir });
  }

  for (const state of ["suspect", "lost", "running", "interrupted"]) await queueOf(state).add(state);
  // The suspect is lost three times, the third time in its turn.
  for (const state of ["suspect", "suspect", "suspect", "lost"]) {
    await hang(state);
    await crash();
  }

  await runOnce(queueOf("done"), "done");
  await runOnce(queueOf("dead"), "dead", new Error("bounced"), { attempts: 1 });
  await runOnce(queueOf("retried"), "retried", new Error("bounced"), { attempts: 1 });
  for await (const { key } of queueOf("retried").deadLetters()) await queueOf("retried").retry(key);
  await (await hang("interrupted")).close({ timeoutMs: 0 }).catch(() => {});
  await runOnce(queueOf("failed"), "failed", new Error("not yet"), { backoffMs: SOON_MS });
  await queueOf("ready").add("first");
  await queueOf("ready").add("second", { id: "id/ready" });
  await queueOf("delayed").add("soon", { delayMs: SOON_MS });
  await queueOf("delayed").add("later", { delayMs: YEAR_MS });
  for (const state of ["lost", "running", "suspect"]) await hang(state);

  return [await crashedImage(kv, dataDir)];
}

/** Records a paused queue, tasks that wait with their errors, and what `remove` and a `TaskError` leave. */
export async function recordSteeredQueues({ library, load }: Writer): Promise<Image[]> {
  const { openQueue, TaskError } = load("kvraft/queue") as typeof Queues;
  const dataDir = scratch();
  const kv = await library.openStore({ dataDir });
  const queueOf = (state: string) => openQueue<string>(kv, `queues/${state}`);

  await queueOf("paused").add("paused");
  await queueOf("paused").pause();
  await queueOf("removed").add("removed", { id: "id/removed" });
  await queueOf("removed").remove("id/removed");
  const cause = new Error("ECONNRESET");
  await runOnce(queueOf("failed"), "failed", new Error("not sent", { cause }), { backoffMs: YEAR_MS });
  await runOnce(queueOf("throttled"), "throttled", new TaskError("HTTP 429", { retry: SOON_MS }));
  await runOnce(queueOf("refused"), "refused", new TaskError("HTTP 410", { retry: false }));
  return [await crashedImage(kv, dataDir)];
}

/** Adds a task that is named after its state, and gives it one attempt. */
async function runOnce(queue: Queues.Queue<string>, state: string, outcome?: Error, options = {}): Promise<void> {
  await queue.add(state, { id: `id/${state}` });
  await using _worker = queue.work(() => outcome && Promise.reject(outcome), { ...QUIET, ...options });
  await until(WAIT_MS, `the task is ${state}`, async () => {
    const { ready, running } = await queue.counts(LIMIT);
    return ready + running === 0;
  });
}

async function crashedImage(kv: Store, dataDir: string): Promise<Image> {
  const scope = { prefix: "queues/", keys: await lastingKeysOf(kv) };
  const views = [{ group: "kv", scope, view: await readView(kv, scope) }];
  const image = storeImage("crashed", dataDir, {}, { views });
  await kv.close({ timeoutMs: 0 }).catch(() => {});
  return image;
}

/** The keys on a worker's lease end with its process. */
async function lastingKeysOf(kv: Clerk): Promise<string[]> {
  const { entries } = await kv.list("queues/", LIMIT);
  return entries.map(({ key }) => key).filter((key) => !/\/\.(workers\/|dispatcher$)/.test(key));
}
