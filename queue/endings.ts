// Ends the tasks that have succeeded. The tasks that end at the same time share one write, which the dispatcher's watch
// gets as one item.

import type { Comparison, TxnOp } from "../kvraft/internal.js";
import { afterMicrotasks, timeOfDay, type CallOptions } from "../runtime/index.js";
import { readClaims } from "./claims.js";
import type { QueueContext } from "./context.js";
import { lacksRoom } from "./errors.js";
import { encodeRecord, endRecord, recordOf, type IdRecord, type IdWrite } from "./ids.js";
import { keyAt, stateOf, stemOf, type TaskKey } from "./layout.js";
import { keepsItsPlace, MAX_WAIT_MS } from "./takeover.js";

/** A task has up to three writes, and `compare` takes 10,000. */
const MAX_BATCH = 3000;

/** Returns the writes that end a task. `record` is that of its id. */
export function endingOf(context: QueueContext, { key, state }: TaskKey, record: IdRecord | undefined): IdWrite[] {
  const writes: IdWrite[] = [["delete", key]];
  if (record !== undefined) writes.push(endRecord(context, record, state.id));
  if (state.moves > 0) writes.push(["delete", context.keys.errors + state.unique]);
  return writes;
}

interface Batch {
  readonly tasks: TaskKey[];
  /** The records of the ids must be unchanged, because a task may have been removed, and its id added again. */
  readonly conditions: Comparison[];
  readonly writes: TxnOp[];
}

export class Endings {
  readonly #context: QueueContext;
  readonly #call: CallOptions;
  #open: { readonly batch: Batch; readonly written: Promise<void> } | undefined;

  constructor(context: QueueContext, call: CallOptions) {
    this.#context = context;
    this.#call = call;
  }

  /** Resolves when the task's key has been deleted. */
  async add(task: TaskKey): Promise<void> {
    const context = this.#context;
    const { id } = task.state;
    const record = id === "" ? undefined : await recordOf(context, task, (key) => context.kv.entry(key, this.#call));
    if (this.#open === undefined || this.#open.batch.tasks.length === MAX_BATCH) {
      const batch = { tasks: [], conditions: [], writes: [] };
      this.#open = { batch, written: this.#writeSoon(batch) };
    }

    const { batch, written } = this.#open;
    batch.tasks.push(task);
    batch.writes.push(...endingOf(context, task, record));
    if (record !== undefined) {
      batch.conditions.push([context.keys.ids + id, "value", "=", encodeRecord(context, record)]);
    }
    await written;
  }

  async #writeSoon(batch: Batch): Promise<void> {
    const { kv, runtime } = this.#context;
    await new Promise<void>((resolve) => afterMicrotasks(runtime.clock, resolve));
    if (this.#open?.batch === batch) this.#open = undefined;
    try {
      if ((await kv.compare(batch.conditions, batch.writes, [], this.#call)).ok) return;
    } catch (error) {
      if (!lacksRoom(error)) throw error;
    }
    // A record that keeps its long TTL only takes room, because `add` looks for its task.
    const deletes = batch.tasks.map(({ key }): TxnOp => ["delete", key]);
    await kv.compare([], deletes, [], this.#call);
  }
}

/** Ends a task that has succeeded although its worker has lost its lease, unless another worker has it by now. */
export async function endLate(context: QueueContext, task: TaskKey, call: CallOptions): Promise<void> {
  const { kv, keys } = context;
  const end = async (each: TaskKey): Promise<boolean> =>
    (await kv.compare([[each.key, "version", ">", 0]], endingOf(context, each, undefined), [], call)).ok;
  if (await end(task)) return;

  const moved = await findAfterTakeover(context, task, call);
  if (moved === undefined) return;
  const claims = await readClaims(context, keys.claims, call);
  if (!claims.some(({ tasks }) => tasks.has(moved.key))) await end(moved);
}

/** A takeover leaves a task in its place, or delays it by a bounded time. */
async function findAfterTakeover(
  context: QueueContext,
  task: TaskKey,
  call: CallOptions,
): Promise<TaskKey | undefined> {
  const { kv, keys, runtime } = context;
  const { key, state } = task;
  const delayed = keys.lane("delayed");
  const { entries } = await (keepsItsPlace(state)
    ? kv.list(stemOf(keys.prefixOf(key), state), { ...call, keysOnly: true })
    : kv.list(delayed, { ...call, keysOnly: true, before: keyAt(delayed, timeOfDay(runtime) + MAX_WAIT_MS + 1) }));

  const found = entries.find((entry) => entry.key.includes(`-${state.unique}/`));
  if (found === undefined) return undefined;
  const moved = { key: found.key, state: stateOf(keys.prefixOf(found.key), found.key) };
  // A later attempt has an outcome of its own.
  return moved.state.attempt === state.attempt + 1 ? moved : undefined;
}
