// The calls that change a queue from outside: `remove`, `clear`, `retry`, `pause` and `resume`. They need no worker.
//
// To remove a task is to delete its key. If it runs, its `finish` and its moves then fail, because they require that
// key, and its worker notices (runner.ts).

import type { Comparison, Transaction } from "../kvraft/internal.js";
import {
  CALL_OPTIONS,
  checkOptions,
  counted,
  KvraftError,
  mustBe,
  timeOfDay,
  type CallOptions,
} from "../runtime/index.js";
import type { QueueContext } from "./context.js";
import type { ClearOptions, TaskStateName, TxOptions } from "./contract.js";
import { hasSuccessor, putRecord, recordOf, type IdWrite, type ReadEntry } from "./ids.js";
import { Finder, taskOf } from "./finder.js";
import { dueBoundOf, readWorkload } from "./inspect.js";
import { FIRST_ATTEMPT, idOf, isTask, keyAt, movedTo, obeysPause, stateOf, timeOf, type TaskKey } from "./layout.js";
import { partsOfLetter } from "./letters.js";
import { checkId, checkState, checkTxOptions } from "./options.js";
import { scanTasks } from "./scans.js";
import { inTurn, writeThrough } from "./transactions.js";

const CLEAR_BATCH = 1000;

/** Runs `call` in the program's transaction, or else in one of its own. */
function within<T>(
  { kv }: QueueContext,
  options: TxOptions,
  subject: string,
  call: (tx: Transaction) => Promise<T>,
): Promise<T> {
  const { tx, ...limits } = options;
  return tx === undefined ? kv.transaction(call, limits) : inTurn(tx, subject, () => call(tx));
}

/** Returns the deletes of a task's keys. Its id is free afterwards. */
async function deletesOf(context: QueueContext, task: TaskKey, read: ReadEntry): Promise<IdWrite[]> {
  const { keys } = context;
  const { key, state } = task;
  const deleted = [key];
  if (state.moves > 0) deleted.push(keys.errors + state.unique);
  if (state.id !== "" && !(await hasSuccessor(context, task, read))) deleted.push(keys.ids + state.id);
  return deleted.map((each) => ["delete", each]);
}

export async function remove(context: QueueContext, idOrKey: string, options: TxOptions = {}): Promise<boolean> {
  const { keys } = context;
  const isKey = typeof idOrKey === "string" && isTask(keys.prefixOf(idOrKey), idOrKey);
  if (!isKey) checkId(idOrKey);
  checkTxOptions("remove", options);
  const { tx: _, ...limits } = options;
  const known = isKey ? taskOf(context, idOrKey) : undefined;

  return await within(context, options, keys.ids + (known ? idOf(known.state) : idOrKey), async (tx) => {
    const finder = new Finder(context, tx, limits);
    const task = await (known ? finder.byKey(known) : finder.byId(idOrKey));
    if (task === undefined) return false;
    finder.noteRemoved(task);
    writeThrough(tx, await deletesOf(context, task, (key) => tx.entry(key)));
    return true;
  });
}

export async function clear(context: QueueContext, options: ClearOptions): Promise<number> {
  checkOptions("clear", options, [...CALL_OPTIONS, "state"]);
  const { state, ...call } = options ?? {};
  checkState(state);
  const ranges = await rangesOf(context, state, call);

  // A ready task that a worker returns gets a new key, which the next pass finds. The other states get one pass,
  // because workers keep filling them with tasks that were ready.
  let total = 0;
  for (let isEmpty = false; !isEmpty;) {
    isEmpty = true;
    const { running } = await readWorkload(context, call);
    for (const { prefix, ...bounds } of ranges) {
      const batch: TaskKey[] = [];
      for await (const { key } of scanTasks(context, prefix, { ...call, ...bounds, keysOnly: true })) {
        if (running.has(key) !== (state === "running")) continue;
        batch.push({ key, state: stateOf(prefix, key) });
        isEmpty = state !== "ready";
        if (batch.length === CLEAR_BATCH) total += await deleteTasks(context, batch.splice(0), call);
      }
      total += await deleteTasks(context, batch, call);
    }
  }
  return total;
}

interface Range {
  readonly prefix: string;
  readonly from?: string;
  readonly before: string;
}

/**
 * Returns the ranges that hold the tasks of a state now. Their ends keep a flood of new tasks from prolonging `clear`.
 */
async function rangesOf(context: QueueContext, state: TaskStateName, call: CallOptions): Promise<Range[]> {
  const { kv, keys } = context;
  const upToLast = async (prefix: string): Promise<Range> => {
    const { entries } = await kv.list(prefix, { ...call, from: `${prefix}:`, reverse: true, limit: 1, keysOnly: true });
    const lastMs = entries[0] === undefined ? 0 : timeOf(prefix, entries[0].key);
    return { prefix, before: keyAt(prefix, lastMs + 1) };
  };
  const delayed = keys.lane("delayed");
  if (state === "dead") return [await upToLast(keys.dead)];
  if (state === "delayed") return [{ ...(await upToLast(delayed)), from: dueBoundOf(context) }];
  return [await upToLast(keys.lane("ready")), { prefix: delayed, before: dueBoundOf(context) }];
}

/** Deletes those of the tasks that still have their keys, and returns their number. */
async function deleteTasks(context: QueueContext, tasks: readonly TaskKey[], call: CallOptions): Promise<number> {
  if (tasks.length === 0) return 0;
  const { kv } = context;
  const deletes = await Promise.all(tasks.map((task) => deletesOf(context, task, (key) => kv.entry(key, call))));
  // A task that has moved or ended must keep the record of its id.
  const conditions = tasks.map(({ key }): Comparison => [key, "version", ">", 0]);
  const { ok } = await kv.compare(conditions, deletes.flat(), [], call);
  if (ok) return tasks.length;
  if (tasks.length === 1) return 0;

  // Workers end the first tasks, so the later half goes first.
  const half = tasks.length >> 1;
  return (
    (await deleteTasks(context, tasks.slice(half), call)) + (await deleteTasks(context, tasks.slice(0, half), call))
  );
}

export async function retry(context: QueueContext, key: string, options: TxOptions = {}): Promise<boolean> {
  checkTxOptions("retry", options);
  const { keys, runtime } = context;
  if (typeof key !== "string" || !isTask(keys.dead, key)) {
    throw mustBe("the argument of retry", "the key of one of this queue's dead letters", key);
  }

  const letter = { key, state: stateOf(keys.dead, key) };
  const ready = movedTo(keys.lane("ready"), letter, { ...FIRST_ATTEMPT, timeMs: timeOfDay(runtime) });
  return await within(context, options, keys.ids + idOf(letter.state), async (tx) => {
    const [entry, record] = await Promise.all([tx.entry(key), recordOf(context, letter, (idKey) => tx.entry(idKey))]);
    if (entry === null) return false;
    tx.delete(key);
    tx.put(ready.key, partsOfLetter(String(entry.value)).json);
    if (record !== undefined) writeThrough(tx, [putRecord(context, record, keys.lane("ready"), ready.state)]);
    return true;
  });
}

export async function pause({ kv, keys }: QueueContext, options: CallOptions = {}): Promise<void> {
  checkOptions("pause", options, CALL_OPTIONS);
  const { entries } = await kv.list(keys.workers, { ...options, keysOnly: true });
  const old = entries.filter(({ key }) => !obeysPause(key.slice(keys.workers.length)));
  if (old.length > 0) {
    const workers = counted(old.length, "worker");
    const problem = `pause has changed nothing, because the queue has ${workers} of release 0.14.0, which would ignore it`;
    throw new KvraftError("VERSION_TOO_LOW", `${problem}; upgrade or stop those workers first`);
  }
  await kv.put(keys.paused, "", options);
}

export async function resume({ kv, keys }: QueueContext, options: CallOptions = {}): Promise<void> {
  checkOptions("resume", options, CALL_OPTIONS);
  await kv.delete(keys.paused, options);
}
