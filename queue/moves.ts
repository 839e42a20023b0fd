// Moves a task to a new key: back into the queue, or to the dead letters. A move does nothing if the task has left its
// key already, so it is safe to repeat, and to race with another worker.

import { codeOf, type Comparison, type TxnOp } from "../kvraft/internal.js";
import { timeOfDay, type CallOptions } from "../runtime/index.js";
import type { QueueContext } from "./context.js";
import { keyAfterMove, type Lane, type StoredTask, type TaskState } from "./layout.js";

const MAX_ERROR_LENGTH = 1000;

/** Moves tasks while a condition holds. The condition is on a worker's key, which admits the move to a full store. */
export class Mover {
  readonly #context: QueueContext;
  readonly #condition: Comparison;
  readonly #call: CallOptions;

  constructor(context: QueueContext, condition: Comparison, call: CallOptions) {
    this.#context = context;
    this.#condition = condition;
    this.#call = call;
  }

  requeue(task: StoredTask, lane: Lane, changes: Partial<TaskState>): Promise<void> {
    const { keys } = this.#context;
    return this.#move(task, keyAfterMove(keys.lane(lane), task.state, changes), task.json);
  }

  /** Makes the task a dead letter. */
  async bury(task: StoredTask, error: string): Promise<void> {
    const { keys, runtime } = this.#context;
    const key = keyAfterMove(keys.dead, task.state, { timeMs: timeOfDay(runtime) });
    // The round trip through bytes replaces a lone surrogate, which no value may hold.
    const text = Buffer.from(error.slice(0, MAX_ERROR_LENGTH)).toString();
    try {
      await this.#move(task, key, `${task.json}\n${text}`);
    } catch (refusal) {
      if (!["VALUE_TOO_LARGE", "STORE_FULL"].includes(codeOf(refusal))) throw refusal;
      await this.#move(task, key, task.json);
    }
  }

  async #move({ key }: StoredTask, newKey: string, value: string): Promise<void> {
    // The delete comes first, to make room in a full store.
    const writes: TxnOp[] = [
      ["delete", key],
      ["put", newKey, value],
    ];
    await this.#context.kv.compare([this.#condition, [key, "version", ">", 0]], writes, [], this.#call);
  }
}
