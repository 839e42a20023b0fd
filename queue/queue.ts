// `openQueue`: a work queue that uses only the Clerk's public calls. This file adds and inspects tasks.
//
//     add ── puts a task's key (layout.ts)
//     dispatcher.ts ── one of the workers follows the tasks, and writes *claims*, which give tasks to workers
//     shift.ts ── each worker follows its own claims, and runs their tasks (runner.ts)
//     takeover.ts ── the dispatcher moves the tasks of a dead worker back into the queue
//
// Because one process hands out all tasks, workers never race for one.

import { countKeys, isQueueKey, isText, toJson, type Clerk, type Transaction } from "../kvraft/internal.js";
import { CALL_OPTIONS, checkOptions, InvalidArgumentError, mustBe, timeOfDay } from "../runtime/index.js";
import { getOrMake, utf8Length, type CallOptions } from "../runtime/index.js";
import { readClaims } from "./claims.js";
import { contextOf, type QueueContext } from "./context.js";
import type { AddOptions, Counts, DeadLetter, Queue } from "./contract.js";
import { FIRST_ATTEMPT, idOf, isTask, keyAfterMove, keyAt, keyOf, stateOf } from "./layout.js";
import { checkAddOptions, settingsOf } from "./options.js";
import { QueueWorker } from "./worker.js";

const ID_TTL_MS = 86_400_000;
/** A move must fit into a transaction of 16 MiB, whatever the store's own limit for a value is. */
const MAX_DATA_BYTES = 8 << 20;
/** Two concurrent calls of `add` in one transaction would both read that their id is unknown. */
const idsByTransaction = new WeakMap<Transaction, Set<string>>();

/**
 * Returns the queue whose keys are under `name`. It makes no call, and needs no closing. In a sharded store, the queue
 * lives in the folder that its name begins with.
 *
 * @example
 * ```ts
 * const mail = openQueue<{ to: string }>(kv, "acme/mail");
 * await mail.add({ to: "ada@example.com" });
 * const worker = mail.work(({ data }) => console.log("sending to", data.to));
 * ```
 */
export function openQueue<T = unknown>(kv: Clerk, name: string): Queue<T> {
  if (typeof kv?.compare !== "function") {
    throw new InvalidArgumentError('openQueue needs a Clerk; pass "await openStore()" or "client.clerk"');
  }
  if (!isText(name) || /(^|\/)(\.|\/|$)/.test(name) || isQueueKey(`${name}/`)) {
    const expected = 'a path like "acme/mail", outside "locks/" and "every/", with no part empty or after a dot';
    throw mustBe("the name of a queue", expected, name);
  }

  const context = contextOf(kv, name);
  return {
    add: (data, options) => add(context, data, options),
    work: (handler, options) => new QueueWorker(context, settingsOf(handler, options)),
    counts: (options) => counts(context, options),
    deadLetters: (options) => deadLetters(context, options),
    retry: (key, options) => retry(context, key, options),
  };
}

async function add({ kv, keys, runtime }: QueueContext, data: unknown, options: AddOptions = {}): Promise<boolean> {
  checkAddOptions(options);
  const { tx, delayMs = 0, id = "", signal, timeoutMs } = options;
  const json = toJson("add", data);
  if (utf8Length(json) > MAX_DATA_BYTES) {
    throw new InvalidArgumentError("the data of a task may take 8 MiB as JSON; store it elsewhere, and add its name");
  }

  const timeMs = timeOfDay(runtime) + Math.ceil(delayMs);
  const state = { timeMs, unique: keys.unique(), id, moves: 0, ...FIRST_ATTEMPT };
  const key = keyOf(keys.lane(delayMs > 0 ? "delayed" : "ready"), state);
  const limits = { signal, timeoutMs } as CallOptions;
  if (id === "") {
    await (tx === undefined ? kv.put(key, json, limits) : tx.put(key, json));
    return true;
  }

  const idKey = keys.ids + id;
  const lifetime = { ttlMs: ID_TTL_MS + Math.ceil(delayMs) };
  if (tx === undefined) {
    const writes = [["put", idKey, "", lifetime] as const, ["put", key, json] as const];
    return (await kv.compare([[idKey, "version", "=", 0]], writes, [], limits)).ok;
  }

  const added = getOrMake(idsByTransaction, tx, () => new Set());
  if (added.has(idKey)) return false;
  added.add(idKey);
  if ((await tx.entry(idKey)) !== null) return false;
  tx.put(idKey, "", lifetime);
  tx.put(key, json);
  return true;
}

async function counts(context: QueueContext, options: CallOptions = {}): Promise<Counts> {
  checkOptions("counts", options, CALL_OPTIONS);
  const { kv, keys, runtime } = context;
  const delayedPrefix = keys.lane("delayed");
  const [total, delayed, dead, claims, workers] = await Promise.all([
    countKeys(kv, keys.tasks, options),
    countKeys(kv, delayedPrefix, { ...options, from: keyAt(delayedPrefix, timeOfDay(runtime) + 1) }),
    countKeys(kv, keys.dead, options),
    readClaims(context, keys.claims, options),
    kv.list(keys.workers, options),
  ]);

  // Prefetched tasks count as ready. So do those of a dead worker, because the next worker that starts will run them.
  let running = 0;
  for (const { key, value } of workers.entries) {
    const own = claims.filter(({ worker }) => keys.workers + worker === key);
    const claimed = new Set(own.flatMap(({ tasks }) => [...tasks])).size;
    running += value === "0" ? claimed : Math.min(claimed, Number(value));
  }
  return { ready: Math.max(0, total - delayed - running), delayed, running, dead };
}

async function* deadLetters<T>({ kv, keys }: QueueContext, options?: CallOptions): AsyncGenerator<DeadLetter<T>> {
  checkOptions("deadLetters", options, CALL_OPTIONS);
  for await (const { key, value } of kv.scan(keys.dead, options)) {
    if (!isTask(keys.dead, key)) continue;
    const state = stateOf(keys.dead, key);
    const { json, error } = partsOfLetter(String(value));
    yield { key, id: idOf(state), attempt: state.attempt, error, data: dataOf(json) as T };
  }
}

async function retry({ kv, keys, runtime }: QueueContext, key: string, options?: CallOptions): Promise<boolean> {
  checkOptions("retry", options, CALL_OPTIONS);
  if (typeof key !== "string" || !isTask(keys.dead, key)) {
    throw mustBe("the argument of retry", "the key of one of this queue's dead letters", key);
  }

  const changes = { ...FIRST_ATTEMPT, timeMs: timeOfDay(runtime) };
  const readyKey = keyAfterMove(keys.lane("ready"), stateOf(keys.dead, key), changes);
  return await kv.transaction(async (tx) => {
    const letter = await tx.entry(key);
    if (letter === null) return false;
    tx.delete(key);
    tx.put(readyKey, partsOfLetter(String(letter.value)).json);
    return true;
  }, options);
}

/** A task that was written by hand may have died of not being JSON. It must not hide the letters behind it. */
function dataOf(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch {
    return json;
  }
}

/** The data has no line break, because `JSON.stringify` escapes them. */
function partsOfLetter(value: string): { json: string; error: string } {
  const end = value.indexOf("\n");
  return end < 0 ? { json: value, error: "" } : { json: value.slice(0, end), error: value.slice(end + 1) };
}
