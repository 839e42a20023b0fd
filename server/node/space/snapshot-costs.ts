// Estimates how long a key/value group needs to replay its log or to load a snapshot, and how large that snapshot is.
// The rules of snapshot-rules.ts decide by them whether a snapshot pays off. Only their ratios and the
// order of magnitude matter.

import { ITEM_BYTES, type KVServerStatus } from "../../../kvraft/internal.js";

// CPU time in nanoseconds.
const REPLAY_NS_PER_WRITE = 8000;
const LOAD_NS_PER_KEY = 1000;
const NS_PER_BYTE = 3;
/** A write takes about this much of the log or a snapshot beside its key and value. */
const WRITE_OVERHEAD_BYTES = 16;
/** A change in the history counts as about this much more than its write takes in the log. */
const CHANGE_OVERHEAD_BYTES = 240;

export type Sizes = Pick<KVServerStatus, "keys" | "bytes" | "historyBytes">;

/** The log since the last snapshot. */
export interface LogSize {
  readonly bytes: number;
  readonly commands: number;
}

/**
 * Estimates the number of writes in the log. A command may be a transaction of many writes, so the count is at least
 * the log's size divided by the mean size of a key with its value.
 */
function writesIn(log: LogSize, { keys, bytes }: Sizes): number {
  const itemBytes = keys === 0 ? 0 : bytes / keys - ITEM_BYTES;
  return Math.max(log.commands, log.bytes / (itemBytes + WRITE_OVERHEAD_BYTES));
}

export function replayNsOf(log: LogSize, sizes: Sizes): number {
  return writesIn(log, sizes) * REPLAY_NS_PER_WRITE + log.bytes * NS_PER_BYTE;
}

export function loadNsOf({ keys, bytes, historyBytes }: Sizes): number {
  return keys * LOAD_NS_PER_KEY + (bytes + historyBytes) * NS_PER_BYTE;
}

/** Returns the size of the next snapshot, if the history's changes are like the log's writes. */
export function snapshotBytesOf(log: LogSize, sizes: Sizes): number {
  const writeBytes = log.bytes / Math.max(1, writesIn(log, sizes));
  const changes = sizes.historyBytes / (writeBytes + CHANGE_OVERHEAD_BYTES);
  return sizes.bytes - sizes.keys * (ITEM_BYTES - WRITE_OVERHEAD_BYTES) + changes * (writeBytes + WRITE_OVERHEAD_BYTES);
}
