// One process of the queue benchmark. It adds tasks or works on them, with kvraft or with BullMQ.

import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

import { openQueue } from "kvraft/queue";
import { connect, openStore } from "kvraft/server";
import { answer } from "../capacity/ipc.js";

/** `bullmq` is the path of that package. Without it, `place` is a node's address or the directory of an `openStore`. */
export interface Setup {
  readonly bullmq?: string;
  readonly place: string;
}

export interface Load {
  readonly queues: number;
  /** The workers of each queue in each process. */
  readonly workers: number;
  readonly concurrency: number;
  readonly workMs: number;
  readonly bytes: number;
  readonly tasks: number;
  readonly delayMs?: number;
  /** Whether each task also writes a key, in `finish`. */
  readonly finishes?: boolean;
}

interface Queue {
  add(data: object, delayMs: number | undefined): Promise<unknown>;
  work(handler: () => unknown, load: Load): { close(): Promise<void> }[];
}

const ADDERS = 64;
/**
 * A worker of BullMQ fetches its jobs one after another, so it is fastest with its concurrency split this many ways.
 */
const BULLMQ_SPLIT = 8;

const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));

async function kvraft({ place }: Setup): Promise<(name: string) => Queue> {
  const kv = place.includes(":") ? connect(place).clerk : await openStore({ dataDir: place });
  return (name) => {
    const queue = openQueue(kv, name);
    return {
      add: (data, delayMs) => queue.add(data, { delayMs }),
      work: (handler, { concurrency, finishes }) => [
        queue.work(
          ({ id, finish }) => (finishes ? finish((tx) => tx.put(`${name}/done/${id}`, "1")).then(handler) : handler()),
          { concurrency },
        ),
      ],
    };
  };
}

/** It keeps no finished jobs and few events, and pipelines its commands. */
function bullmq({ bullmq: path = "", place }: Setup): (name: string) => Queue {
  const load = createRequire(`${path}/`);
  const { Queue, Worker } = load(path);
  const Redis = load("ioredis");
  const connection = new Redis(place, { maxRetriesPerRequest: null, enableAutoPipelining: true });
  connection.setMaxListeners(0);
  const defaultJobOptions = { removeOnComplete: true, attempts: 5 };
  return (name) => {
    const queue = new Queue(name, { connection, streams: { events: { maxLen: 100 } }, defaultJobOptions });
    return {
      add: (data, delay) => queue.add("task", data, { delay }),
      work(handler, { concurrency }) {
        const split = Math.min(BULLMQ_SPLIT, concurrency);
        return times(
          split,
          () => new Worker(name, async () => handler(), { connection, concurrency: concurrency / split }),
        );
      },
    };
  };
}

const setup = JSON.parse(process.argv[2] as string) as Setup;
const open = setup.bullmq === undefined ? await kvraft(setup) : bullmq(setup);
const queues: Queue[] = [];
const queueAt = (index: number): Queue => (queues[index] ??= open(`queue-${index}`));
let workers: { close(): Promise<void> }[] = [];
let done = 0;

answer("add", async ({ queues: count, tasks, bytes, delayMs }: Load) => {
  const text = "x".repeat(bytes);
  let next = 0;
  const adder = async (): Promise<void> => {
    while (next < tasks) await queueAt(next++ % count).add({ to: `customer-${next}@example.com`, text }, delayMs);
  };
  await Promise.all(times(ADDERS, adder));
});
answer("work", (load: Load) => {
  const handler = (): unknown => (load.workMs === 0 ? done++ : sleep(load.workMs).then(() => done++));
  workers = times(load.queues * load.workers, (i) => queueAt(i % load.queues).work(handler, load)).flat();
});
answer("done", () => done);
answer("stop", async () => void (await Promise.all(workers.map((worker) => worker.close()))));
process.once("disconnect", () => process.exit());
process.send?.({ method: "ready" });
