// Divides the heap among the groups of a node, so that writes fail with STORE_FULL before the process runs out of memory.
//
// Keys and history may be in memory twice, because a copy-on-write snapshot in progress retains what has been overwritten since
// it began. So keys get a third of a group's share, and the history a sixteenth. The log keeps its bytes outside the heap, but
// each entry has objects in it.

import { DEFAULT_HISTORY_BYTES } from "../../kvraft/internal.js";
import type { Runtime } from "../../runtime/index.js";
import type { StateLimits } from "../../service/internal.js";
import type { ResolvedNode } from "./config.js";

type Config = Pick<ResolvedNode, "groups" | "maxValueBytes" | "maxStateBytes" | "maxKeys" | "maxHistoryBytes">;
type Heap = Pick<Runtime, "heapBytes">;

/** The heap that is reserved for code, connections and requests in flight. */
const RESERVED_BYTES = 32 << 20;
const STATE_FRACTION = 1 / 3;
const HISTORY_FRACTION = 1 / 16;
const LOG_FRACTION = 1 / 16;
/** Estimates for sizing the log: the heap bytes that one entry takes, and (below) the log bytes of the smallest entry. */
const ENTRY_HEAP_BYTES = 256;
const MIN_ENTRY_BYTES = 32;
const KEPT_LOG_BYTES = 8 << 20;

function shareOf({ groups }: Config, { heapBytes = Infinity }: Heap): number {
  return Math.max(heapBytes - RESERVED_BYTES, heapBytes / 4) / Math.max(1, groups.length);
}

/** Returns the limits of each group's state: the node's settings, with defaults that follow the heap. */
export function stateLimitsOf(config: Config, heap: Heap): StateLimits {
  const { maxValueBytes: valueBytes, maxStateBytes, maxKeys: keys = Infinity, maxHistoryBytes } = config;
  const share = shareOf(config, heap);
  const historyShare = Math.floor(share * HISTORY_FRACTION);
  const historyBytes =
    maxHistoryBytes === DEFAULT_HISTORY_BYTES ? Math.min(maxHistoryBytes, historyShare) : maxHistoryBytes;
  // If `maxHistoryBytes` exceeds the history's share of the heap, the excess comes out of the keys' share, up to 75% of it.
  const stateShare = share * STATE_FRACTION;
  const left = Math.max(stateShare - Math.max(0, historyBytes - historyShare), stateShare / 4);
  return { valueBytes, stateBytes: maxStateBytes ?? Math.floor(left), keys, historyBytes };
}

/** Returns how much state and history all groups together may have. A `maxStateBytes` beyond the heap counts only up to the heap. */
export function memoryCapacityOf(config: Config, heap: Heap): { stateBytes: number; historyBytes: number } {
  const { stateBytes, historyBytes = 0 } = stateLimitsOf(config, heap);
  const count = Math.max(1, config.groups.length);
  const held = Math.floor(Math.min(stateBytes, shareOf(config, heap)));
  return { stateBytes: count * held, historyBytes: count * historyBytes };
}

export interface LogLimits {
  /** A group takes a snapshot after this many entries, however small they are. */
  readonly maxLogEntries: number;
  /** The bytes of compacted log that stay in memory, so that a follower that lags by less needs no snapshot. */
  readonly keptLogBytes: number;
}

/** Returns the limits that keep each group's log within its share of the heap. */
export function logLimitsOf(config: Config, heap: Heap): LogLimits {
  const maxLogEntries = Math.ceil((shareOf(config, heap) * LOG_FRACTION) / ENTRY_HEAP_BYTES);
  return { maxLogEntries, keptLogBytes: Math.min(KEPT_LOG_BYTES, maxLogEntries * MIN_ENTRY_BYTES) };
}
