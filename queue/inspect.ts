// The calls that look at a queue: `counts`, `status`, `tasks` and `deadLetters`. They need no worker.

import { claimOf, countKeys, type Entry } from "../kvraft/internal.js";
import { CALL_OPTIONS, checkOptions, getOrMake, timeOfDay, type CallOptions } from "../runtime/index.js";
import { readClaims, sinceMsOf } from "./claims.js";
import type { QueueContext } from "./context.js";
import type { Counts, DeadLetter, QueueStatus, TaskInfo, TasksOptions, TaskStateName, WorkerInfo } from "./contract.js";
import { idOf, isTask, keyAt, stateOf, timeOf } from "./layout.js";
import { dataOf, letterOf, partsOfLetter } from "./letters.js";
import { checkState, STATES } from "./options.js";
import { scanTasks } from "./scans.js";

/** `tasks` reads the last errors of this many tasks at once, or of fewer if their data is this long. */
const PAGE_SIZE = 256;
const PAGE_LENGTH = 1 << 20;

interface Running {
  readonly worker: WorkerInfo;
  readonly sinceMs: number | undefined;
}

interface Workload {
  readonly workers: WorkerInfo[];
  /** By the task's key. */
  readonly running: Map<string, Running>;
}

/** Prefetched tasks count as ready. So do those of a dead worker, because the next worker that starts will run them. */
export async function readWorkload(context: QueueContext, call: CallOptions): Promise<Workload> {
  const { kv, keys } = context;
  const [claims, { entries }] = await Promise.all([
    readClaims(context, keys.claims, call),
    kv.list(keys.workers, call),
  ]);

  const claimedByWorker = new Map<string, Map<string, number | undefined>>();
  for (const { key, worker, tasks: claimedTasks } of claims.toSorted(
    (a, b) => (sinceMsOf(a.key) ?? 0) - (sinceMsOf(b.key) ?? 0),
  )) {
    const claimed = getOrMake(claimedByWorker, worker, () => new Map());
    for (const task of claimedTasks) claimed.set(task, sinceMsOf(key));
  }

  const workload: Workload = { workers: [], running: new Map() };
  for (const { key, value } of entries) {
    const name = key.slice(keys.workers.length);
    const concurrency = Number(value);
    // A worker that closes or is stalled has returned its prefetched tasks.
    const started = [...(claimedByWorker.get(name) ?? [])].slice(0, concurrency || Infinity);
    const { host, pid } = claimOf(name) ?? {};
    const worker = { host, pid, concurrency, running: started.length };
    workload.workers.push(worker);
    for (const [task, sinceMs] of started) workload.running.set(task, { worker, sinceMs });
  }
  return workload;
}

/** Returns the bound between the due tasks of the delayed lane and the others. */
export function dueBoundOf({ keys, runtime }: QueueContext): string {
  return keyAt(keys.lane("delayed"), timeOfDay(runtime) + 1);
}

export async function counts(context: QueueContext, options: CallOptions = {}): Promise<Counts> {
  checkOptions("counts", options, CALL_OPTIONS);
  const { kv, keys } = context;
  const [total, delayed, dead, workload] = await Promise.all([
    countKeys(kv, keys.tasks, options),
    countKeys(kv, keys.lane("delayed"), { ...options, from: dueBoundOf(context) }),
    countKeys(kv, keys.dead, options),
    readWorkload(context, options),
  ]);
  const running = workload.running.size;
  return { ready: Math.max(0, total - delayed - running), delayed, running, dead };
}

export async function status(context: QueueContext, options: CallOptions = {}): Promise<QueueStatus> {
  checkOptions("status", options, CALL_OPTIONS);
  const { kv, keys, runtime } = context;
  const [pause, { workers, running }] = await Promise.all([
    kv.entry(keys.paused, options),
    readWorkload(context, options),
  ]);

  const firstTimeOf = async (prefix: string): Promise<number> => {
    const { entries } = await kv.list(prefix, { ...options, limit: running.size + 1, keysOnly: true });
    const first = entries.find(({ key }) => isTask(prefix, key) && !running.has(key));
    return first === undefined ? Infinity : timeOf(prefix, first.key);
  };
  const oldestMs = Math.min(...(await Promise.all(keys.lanes.map(firstTimeOf))));
  return { paused: pause !== null, waitMs: Math.max(0, timeOfDay(runtime) - oldestMs), workers };
}

export async function* tasks<T>(context: QueueContext, options: TasksOptions = {}): AsyncGenerator<TaskInfo<T>> {
  checkOptions("tasks", options, [...CALL_OPTIONS, "state"]);
  const { state: wanted, ...call } = options;
  if (wanted !== undefined) checkState(wanted);

  for (const state of wanted === undefined ? STATES : [wanted]) {
    const hasRunning = state === "running" || state === "ready";
    const running = hasRunning ? (await readWorkload(context, call)).running : new Map<string, Running>();
    const describe = (entry: Entry): Promise<TaskInfo<T>> =>
      infoOf(context, entry, state, running.get(entry.key), call);
    for await (const page of pagesOf(entriesOf(context, state, running, call))) {
      yield* await Promise.all(page.map(describe));
    }
  }
}

async function* entriesOf(
  context: QueueContext,
  state: TaskStateName,
  running: Workload["running"],
  call: CallOptions,
): AsyncGenerator<Entry> {
  const { keys } = context;
  if (state === "dead") return yield* scanTasks(context, keys.dead, call);
  const bound = dueBoundOf(context);
  if (state === "delayed") return yield* scanTasks(context, keys.lane("delayed"), { ...call, from: bound });

  // Running tasks are at the head of their lanes, so their scan ends behind the last of them.
  const lastRunning = (prefix: string): string =>
    [...running.keys()].reduce((last, key) => (key.startsWith(prefix) && key > last ? key : last), prefix);
  const [ready, delayed] = keys.lanes.map((prefix) => {
    const dueBound = prefix === keys.lane("delayed") ? bound : undefined;
    const before = state === "running" ? `${lastRunning(prefix)}\0` : dueBound;
    return scanTasks(context, prefix, { ...call, ...(before && { before }) });
  }) as [AsyncGenerator<Entry>, AsyncGenerator<Entry>];

  const timeMsOf = ({ key }: Entry): number => timeOf(keys.prefixOf(key), key);
  for await (const entry of merge(ready, delayed, timeMsOf)) {
    if (running.has(entry.key) === (state === "running")) yield entry;
  }
}

/** Merges two sequences that are sorted by `rankOf`. */
async function* merge<T>(a: AsyncGenerator<T>, b: AsyncGenerator<T>, rankOf: (item: T) => number): AsyncGenerator<T> {
  try {
    let next = await b.next();
    for await (const item of a) {
      for (; !next.done && rankOf(next.value) <= rankOf(item); next = await b.next()) yield next.value;
      yield item;
    }
    for (; !next.done; next = await b.next()) yield next.value;
  } finally {
    await b.return(undefined);
  }
}

async function* pagesOf(entries: AsyncIterable<Entry>): AsyncGenerator<Entry[]> {
  let page: Entry[] = [];
  let length = 0;
  for await (const entry of entries) {
    page.push(entry);
    length += entry.value.length;
    if (page.length < PAGE_SIZE && length < PAGE_LENGTH) continue;
    yield page;
    page = [];
    length = 0;
  }
  yield page;
}

async function infoOf<T>(
  { kv, keys }: QueueContext,
  { key, value }: Entry,
  state: TaskStateName,
  running: Running | undefined,
  call: CallOptions,
): Promise<TaskInfo<T>> {
  const stored = stateOf(keys.prefixOf(key), key);
  const { json, error } = state === "dead" ? partsOfLetter(String(value)) : { json: String(value), error: "" };
  const hasRecord = state !== "dead" && stored.moves > 0;
  return {
    key,
    id: idOf(stored),
    state,
    data: dataOf(json) as T,
    dueMs: stored.timeMs,
    attempt: stored.attempt,
    failures: stored.failures,
    error: hasRecord ? await kv.get(keys.errors + stored.unique, call) : error,
    ...running,
  };
}

export async function* deadLetters<T>(context: QueueContext, options: CallOptions = {}): AsyncGenerator<DeadLetter<T>> {
  checkOptions("deadLetters", options, CALL_OPTIONS);
  const { dead } = context.keys;
  for await (const { key, value } of scanTasks(context, dead, options)) {
    yield letterOf({ key, state: stateOf(dead, key) }, String(value));
  }
}
