// Moves a task to a new key: back into the queue, or to the dead letters. A move does nothing if the task has left its
// key already, so it is safe to repeat, and to race with another worker.
//
// A full store takes a move that grows nothing, but has little room for others (kvraft/server/queue-shares.ts). So a
// move that is refused is tried again without the text of its error.

import type { Comparison, TxnOp } from "../kvraft/internal.js";
import { timeOfDay, type CallOptions } from "../runtime/index.js";
import type { WorkerContext } from "./context.js";
import { lacksRoom } from "./errors.js";
import { putRecord, recordOf } from "./ids.js";
import { movedTo, stemOf, type StoredTask, type TaskKey, type TaskState } from "./layout.js";
import { letterOf } from "./letters.js";

/** The last error outlasts its task's due time by this long. The task's end deletes it, except in release 0.14.0. */
const ERROR_TTL_MS = 7 * 86_400_000;

/** Moves tasks while a condition on a worker's key holds. */
export class Mover {
  readonly #context: WorkerContext;
  readonly #condition: Comparison;
  readonly #call: CallOptions;

  constructor(context: WorkerContext, condition: Comparison, call: CallOptions) {
    this.#context = context;
    this.#condition = condition;
    this.#call = call;
  }

  /** Puts a task that has not started back into its place. */
  async giveBack(task: StoredTask): Promise<void> {
    await this.#move(task, movedTo(this.#context.keys.prefixOf(task.key), task, {}), task.json, []);
  }

  /**
   * Puts a task back after an attempt, with its `error`. It keeps its place unless `changes` has a time. Returns false
   * if the task had left its key.
   */
  async requeue(task: StoredTask, changes: Partial<TaskState>, error: string): Promise<boolean> {
    const { keys, runtime } = this.#context;
    const ownLane = keys.prefixOf(task.key);
    const next = { attempt: task.state.attempt + 1, ...changes };
    const moved = movedTo(changes.timeMs === undefined ? ownLane : keys.lane("delayed"), task, next);

    const errorKey = keys.errors + task.state.unique;
    const ttlMs = Math.max(0, Math.ceil(moved.state.timeMs - timeOfDay(runtime))) + ERROR_TTL_MS;
    const move = (to: TaskKey, write: TxnOp): Promise<boolean> => this.#move(task, to, task.json, [write]);
    return await move(moved, ["put", errorKey, error, { ttlMs }])
      .catch(ifLacksRoom(() => move(moved, ["delete", errorKey])))
      // A task of release 0.14.0 has no spare room in its key. It goes to the back of its lane, rather than hold a
      // slot.
      .catch(ifLacksRoom(() => move(movedTo(ownLane, task, next), ["delete", errorKey])));
  }

  /** Makes the task a dead letter, and reports that. */
  async bury(task: StoredTask, changes: Partial<TaskState>, error: string): Promise<void> {
    const { keys, runtime, reporter } = this.#context;
    const letter = movedTo(keys.dead, task, { ...changes, timeMs: timeOfDay(runtime) });
    const value = `${task.json}\n${error}`;
    const writes: TxnOp[] = [["delete", keys.errors + task.state.unique]];
    const isBuried = await this.#move(task, letter, value, writes).catch(
      ifLacksRoom(() => this.#move(task, letter, task.json, writes)),
    );
    if (isBuried) reporter.reportDeath(letterOf(letter, value));
  }

  async #move(task: TaskKey, moved: TaskKey, value: string, further: readonly TxnOp[]): Promise<boolean> {
    const context = this.#context;
    const { kv, keys } = context;
    // The delete comes first, to make room in a full store.
    const writes: TxnOp[] = [["delete", task.key], ["put", moved.key, value], ...further];

    const prefix = keys.prefixOf(moved.key);
    const keepsStem = task.key.startsWith(stemOf(prefix, moved.state));
    const record = keepsStem ? undefined : await recordOf(context, task, (key) => kv.entry(key, this.#call));
    if (record !== undefined) writes.splice(2, 0, putRecord(context, record, prefix, moved.state));
    return (await kv.compare([this.#condition, [task.key, "version", ">", 0]], writes, [], this.#call)).ok;
  }
}

function ifLacksRoom<T>(smallerWrite: () => Promise<T>): (refusal: unknown) => Promise<T> {
  return (refusal) => (lacksRoom(refusal) ? smallerWrite() : Promise.reject(refusal));
}
