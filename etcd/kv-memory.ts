// Estimates the heap that the response of a KV call takes, so that the call can reserve it first.
//
// A local read copies its first keys, and takes at most a pointer for each further one. The result of a write is a
// copy from the leader.

import {
  boundsOfRange,
  DeleteStepAt,
  MAX_COPIED_ROWS,
  MAX_TXN_RESULT_BYTES,
  MAX_TXN_WORK,
} from "../kvraft/internal.js";
import { PutFlag, PutStepAt, RangeFlag, RangeStepAt, StepAt, StepKind } from "../kvraft/internal.js";
import type { ByteString, DeleteStep, KvStore, PutStep, RangeStep } from "../kvraft/internal.js";

/**
 * Estimates of the heap for the result of one step of a transaction, for one returned key (a row) without the bytes of
 * its key and value, and for one pointer in an array, including the array's spare room.
 */
const STEP_BYTES = 256;
const ROW_BYTES = 200;
const POINTER_BYTES = 12;
/** A read copies a key and a value of up to this size together. It shares longer ones with the store. */
const MAX_COPIED_BYTES = 1536;
/** The history counts at least this many bytes for a deleted key. */
export const MIN_CHANGE_BYTES = 100;
/**
 * An estimate counts the keys of at most this many ranges, because counting takes time in proportion to the store.
 * Further ranges are assumed to hold all keys.
 */
const MAX_COUNTED_RANGES = 8;
/** One estimate looks at this many keys. If a write returns more, it is assumed to return the most that it may. */
const MAX_VISITED_KEYS = 256;
const MAX_WRITE_BYTES = MAX_TXN_RESULT_BYTES + MAX_TXN_WORK * ROW_BYTES;

const returnsKeys = (step: RangeStep): boolean => (step[RangeStepAt.flags] & RangeFlag.countOnly) === 0;

/** Estimates the results of ranges that are read on this replica. */
export function bytesOfReads(store: KvStore, ranges: readonly RangeStep[]): number {
  let counted = 0;
  const rowsOf = ([, key, rangeEnd, limit, revision]: RangeStep): number => {
    if (rangeEnd === "") return 1;
    if (limit > 0 && limit <= MAX_VISITED_KEYS) return limit;
    const present =
      ++counted > MAX_COUNTED_RANGES ? store.size : store.view.items.countIn(...boundsOfRange(key, rangeEnd));
    return Math.min(limit || Infinity, present + (revision > 0 ? store.historyBytes / MIN_CHANGE_BYTES : 0));
  };
  let rows = 0;
  for (const step of ranges) if (returnsKeys(step)) rows += rowsOf(step);
  const copyBytes = Math.min(MAX_COPIED_BYTES, Math.ceil(store.bytes / Math.max(1, store.size)));
  return ranges.length * STEP_BYTES + Math.min(rows, MAX_COPIED_ROWS) * (ROW_BYTES + copyBytes) + rows * POINTER_BYTES;
}

/**
 * Estimates the results of a logged transaction's steps from this replica's keys, which may change before it is
 * applied.
 */
export function bytesOfWrites(store: KvStore, steps: readonly (RangeStep | PutStep | DeleteStep)[]): number {
  let bytes = 0;
  let visited = 0;
  const add = (key: ByteString, rangeEnd: ByteString): void => {
    const items = store.view.items.lazy();
    if (rangeEnd === "") {
      bytes += ROW_BYTES + key.length + (items.get(key)?.bytes ?? 0);
      return;
    }
    const [from, to] = boundsOfRange(key, rangeEnd);
    for (const item of items.scanFrom(from)) {
      if ((item !== null && to !== "" && item.key >= to) || ++visited > MAX_VISITED_KEYS) return;
      if (item !== null) bytes += ROW_BYTES + item.key.length + item.bytes;
    }
  };
  for (const step of steps) {
    if (step[0] === StepKind.put) {
      if ((step[PutStepAt.flags] & PutFlag.prevKv) !== 0) add(step[StepAt.key], "");
    } else if (step[0] === StepKind.delete) {
      if (step[DeleteStepAt.prevKv]) add(step[StepAt.key], step[DeleteStepAt.rangeEnd]);
    } else if (returnsKeys(step)) {
      add(step[StepAt.key], step[RangeStepAt.rangeEnd]);
    }
  }
  return steps.length * STEP_BYTES + (visited > MAX_VISITED_KEYS ? MAX_WRITE_BYTES : Math.min(bytes, MAX_WRITE_BYTES));
}

/** Measures the result of a logged transaction. Each of its arrays, a step or a row, counts as a row. */
export function bytesOfResult(result: unknown): number {
  if (typeof result === "string" || result instanceof Uint8Array) return result.length;
  if (!Array.isArray(result)) return 0;
  let bytes = ROW_BYTES;
  for (const element of result) bytes += bytesOfResult(element);
  return bytes;
}
