// The loads of the scale benchmark. Each runs on one cluster at its usual size, and then at ten times that.

import { setTimeout as sleep } from "node:timers/promises";

import type { Clerk } from "../../kvraft/index.js";
import type { KvClient, NodeConfig } from "../../server/index.js";
import { awaitExpiry, putDueTogether, type Expiry } from "./expiry.js";
import { numberedKey, putAll, SMALL_VALUE } from "./fill.js";
import { countElections } from "./goals.js";
import { measureWrites } from "./large-transactions.js";
import type { Meter } from "./meter.js";
import type { Nodes } from "./nodes.js";
import { LockQueue, Watchers } from "./waiters.js";

export interface LoadContext {
  readonly nodes: Nodes;
  readonly client: KvClient;
  /** These clerks share the connections of `client`. */
  readonly clerks: readonly Clerk[];
  readonly meter: Meter;
  readonly onExpiry: (expiry: Expiry & { readonly puts: number }) => void;
}

export interface ScaleLoad {
  /** The name of the things that the size counts. */
  readonly unit: string;
  readonly usualSize: number;
  /** How many times the CPU time of an operation may grow, if that is less than for other loads. */
  readonly maxRatio?: number;
  readonly settings?: Partial<NodeConfig>;
  run(context: LoadContext, size: number): Promise<void>;
}

const PAGE = 100;
const PERMITS = 10;
const SHORT_TTL_MS = 100;
/** The history consists of blocks of PAGE keys, in which each key is written this many times. */
const WRITES_PER_KEY = 10;

const below = (count: number): number => Math.floor(Math.random() * count);

/** Measures a closed loop: each clerk makes a call, waits for its reply, and makes the next one. */
function repeat({ clerks, meter }: LoadContext, name: string, call: (clerk: Clerk) => Promise<unknown>): Promise<void> {
  return meter.repeat(name, async (ms) => {
    const until = performance.now() + ms;
    let calls = 0;
    const caller = async (clerk: Clerk): Promise<void> => {
      for (; performance.now() < until; calls++) await call(clerk);
    };
    await Promise.all(clerks.map(caller));
    return calls;
  });
}

async function keys(context: LoadContext, size: number): Promise<void> {
  const { client, clerks, meter } = context;
  const keyOf = (i: number): string => numberedKey("key/", i);
  await meter.once("put a new key", size, () => putAll(clerks, size, (clerk, i) => clerk.put(keyOf(i), SMALL_VALUE)));
  await repeat(context, "put", (clerk) => clerk.put(keyOf(below(size)), SMALL_VALUE));
  await repeat(context, "get", (clerk) => clerk.get(keyOf(below(size))));
  await repeat(context, `list ${PAGE} keys`, (clerk) =>
    clerk.list("key/", { after: keyOf(below(size - PAGE)), limit: PAGE }),
  );
  await meter.once("`deleteRange` of all, for each key", size, () => client.clerk.deleteRange("key/"));
}

async function ttlKeys(context: LoadContext, size: number): Promise<void> {
  const { nodes, client, clerks, meter } = context;
  const { result, elections } = await countElections(nodes, client, async () => {
    const dueAt = await putDueTogether(clerks, size, meter.repeatMs);
    let next = 0;
    await repeat(context, `put a key that expires after ${SHORT_TTL_MS} ms`, (clerk) =>
      clerk.put(numberedKey("short/", next++), SMALL_VALUE, { ttlMs: SHORT_TTL_MS }),
    );
    // Wait outside the measurement, so that the wait does not count as cost.
    await sleep(Math.max(0, dueAt - performance.now()));
    return meter.during("all expire together, for each key", size, () => awaitExpiry(client.clerk, size, dueAt));
  });
  context.onExpiry({ ...result, elections });
}

async function watchers(context: LoadContext, size: number): Promise<void> {
  const { client, clerks, meter } = context;
  const watched = Array.from({ length: size }, (_, i) => numberedKey("watched/", i));
  const open = await meter.once("open a watch, with its first event", size, () =>
    Watchers.open(client.clerk, size, (i) => watched[i] as string),
  );
  await meter.repeat("put, with its event", async (ms) => {
    return (await open.putFor(ms, watched, clerks.length, SMALL_VALUE)).waits.length;
  });
  await repeat(context, "put an unwatched key", (clerk) => clerk.put(numberedKey("other/", below(PAGE)), SMALL_VALUE));
  await meter.once("cancel a watch", size, () => open[Symbol.asyncDispose]());
}

async function lockWaiters({ client, meter }: LoadContext, size: number): Promise<void> {
  for (const permits of [1, PERMITS]) {
    const kind = permits === 1 ? "lock" : "semaphore";
    const queue = await meter.once(`${kind}: join the queue`, size, () => LockQueue.open(client, size, permits));
    await meter.repeat(`${kind}: hand over and rejoin`, async (ms) => (await queue.handOverFor(ms)).waits.length);
    await meter.once(`${kind}: give up`, size, () => queue[Symbol.asyncDispose]());
  }
}

/**
 * Nothing else writes to this cluster meanwhile, so each revision from the first key on is one change. A larger size
 * extends the history.
 */
async function history(context: LoadContext, size: number): Promise<void> {
  const { client, clerks, meter } = context;
  const keyOf = (i: number): string => numberedKey("history/", i);
  const keyOfChange = (i: number): string => keyOf(Math.floor(i / (PAGE * WRITES_PER_KEY)) * PAGE + (i % PAGE));
  const { revision, entries } = await client.clerk.list("history/", { limit: PAGE });
  const from = Math.min(revision + 1, ...entries.map(({ created }) => created));
  const written = revision + 1 - from;
  await putAll(clerks, size - written, (clerk, i) => clerk.put(keyOfChange(written + i), SMALL_VALUE));
  const keyCount = size / WRITES_PER_KEY;
  const catchUp = async (clerk: Clerk, prefix: string, wanted: number): Promise<void> => {
    let seen = 0;
    for await (const { changes } of clerk.watch(prefix, { from })) if ((seen += changes.length) >= wanted) return;
  };
  await repeat(context, `list ${PAGE} keys at an old revision`, (clerk) =>
    clerk.list("history/", { at: from + Math.ceil(size / 2), after: keyOf(below(keyCount / 4)), limit: PAGE }),
  );
  // Only the last block can be incomplete.
  const completeKeys = Math.floor(keyCount / PAGE) * PAGE;
  await repeat(context, `replay the ${WRITES_PER_KEY} changes of one key`, (clerk) =>
    catchUp(clerk, keyOf(below(completeKeys)), completeKeys > 0 ? WRITES_PER_KEY : 1),
  );
  await meter.repeat("replay all, for each change", async (ms) => {
    let changes = 0;
    for (const until = performance.now() + ms; performance.now() < until; changes += size) {
      await catchUp(client.clerk, "history/", size);
    }
    return changes;
  });
}

export const SCALE_LOADS: Readonly<Record<string, ScaleLoad>> = {
  keys: { unit: "keys", usualSize: 100_000, run: keys },
  ttl: { unit: "TTL keys", usualSize: 100_000, run: ttlKeys },
  watchers: { unit: "watchers", usualSize: 10_000, run: watchers },
  locks: { unit: "waiters", usualSize: 1000, run: lockWaiters },
  history: { unit: "changes in the history", usualSize: 20_000, settings: { maxHistoryBytes: 2 ** 28 }, run: history },
  transactions: {
    unit: "writes in a transaction",
    usualSize: 1000,
    maxRatio: 1.2,
    run: ({ client, meter }, size) => measureWrites(client.clerk, meter, size),
  },
};
