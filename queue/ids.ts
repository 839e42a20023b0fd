// The *record* of a task's id: the key that makes a second `add` of that id add nothing.
//
// An id is known until a day after its task was due, and beyond that while the task waits. Workers may be down all that
// time, so the record starts with a long TTL, and the write that ends the task shortens it:
//
//     while the task exists    "UNTIL STEM": the end of that day, and the beginning of the task's key
//     after its end            empty, and expires at UNTIL
//
// Release 0.14.0 writes only the second form, and its workers end and move tasks without a look at the record. So
// STEM is only a hint, and `add` looks for the task before it trusts a record whose day is over.

import type { Entry, TxnOp } from "../kvraft/internal.js";
import { timeOfDay } from "../runtime/index.js";
import type { QueueContext } from "./context.js";
import { isUnmoved, stemOf, uniqueOf, type TaskKey, type TaskState } from "./layout.js";

const DAY_MS = 86_400_000;
/** How long a record outlasts its task's due time. Each move renews it. */
const MAX_WAIT_MS = 100 * DAY_MS;
/** The stem is padded to this length, so that a move does not grow the record in a full store. */
const STEM_LENGTH = 56;

export interface IdRecord {
  readonly knownUntilMs: number;
  /** The beginning of the task's key, as `stemOf` returns it. */
  readonly stem: string;
}

export type IdWrite = Extract<TxnOp, readonly ["put" | "delete", ...unknown[]]>;
/** Reads a key, through the Clerk or through a transaction. */
export type ReadEntry = (key: string) => Promise<Entry | null>;

export function firstRecordOf(prefix: string, state: TaskState): IdRecord {
  return { knownUntilMs: state.timeMs + DAY_MS, stem: stemOf(prefix, state) };
}

export function encodeRecord({ name }: QueueContext, { knownUntilMs, stem }: IdRecord): string {
  return `${knownUntilMs} ${stem.slice(name.length).padStart(STEM_LENGTH)}`;
}

/** Returns undefined for a missing or an empty record. */
export function decodeRecord({ name }: QueueContext, entry: Entry | null): IdRecord | undefined {
  const [, knownUntilMs, stem] = /^(\d+) +(\S+)$/.exec(String(entry?.value)) ?? [];
  return stem === undefined ? undefined : { knownUntilMs: Number(knownUntilMs), stem: name + stem };
}

/** Returns the record of a task's id, unless that has expired or belongs to a later task with the same id. */
export async function recordOf(context: QueueContext, task: TaskKey, read: ReadEntry): Promise<IdRecord | undefined> {
  const { keys } = context;
  const { key, state } = task;
  if (state.id === "") return undefined;
  if (isUnmoved(task)) return firstRecordOf(keys.prefixOf(key), state);
  const record = decodeRecord(context, await read(keys.ids + state.id));
  return record?.stem.endsWith(`-${state.unique}/`) === true ? record : undefined;
}

/** Whether the record of a task's id belongs to a later task. */
export async function hasSuccessor(context: QueueContext, task: TaskKey, read: ReadEntry): Promise<boolean> {
  if (isUnmoved(task)) return false;
  const record = decodeRecord(context, await read(context.keys.ids + task.state.id));
  return record !== undefined && uniqueOf(record.stem) !== task.state.unique;
}

/** Returns the write that points a record to a task with this state, below `prefix`. */
export function putRecord(
  context: QueueContext,
  { knownUntilMs }: IdRecord,
  prefix: string,
  state: TaskState,
): IdWrite {
  const value = encodeRecord(context, { knownUntilMs, stem: stemOf(prefix, state) });
  const delayMs = Math.max(0, Math.max(state.timeMs, knownUntilMs) - timeOfDay(context.runtime));
  return ["put", context.keys.ids + state.id, value, { ttlMs: Math.ceil(delayMs) + MAX_WAIT_MS }];
}

/** Returns the write that makes a record expire at the end of its day. */
export function endRecord({ keys, runtime }: QueueContext, { knownUntilMs }: IdRecord, id: string): IdWrite {
  const ttlMs = Math.ceil(knownUntilMs - timeOfDay(runtime));
  return ttlMs > 0 ? ["put", keys.ids + id, "", { ttlMs }] : ["delete", keys.ids + id];
}
