// Divides the memory among the groups of a node, so that writes fail with STORE_FULL before the process runs out of it.
//
// Keys and history may be in memory twice, because a copy-on-write snapshot in progress retains what has been
// overwritten since it began. So the state gets two fifths of a group's share of the machine's memory. V8's heap has a
// limit of its own. The state's objects get a third of a group's share of it, and the history a sixteenth. The log
// keeps its bytes outside the heap, but each entry has objects in it.

import { DEFAULT_HISTORY_BYTES, type KVServerStatus, type Retention } from "../../kvraft/internal.js";
import type { Runtime } from "../../runtime/index.js";
import type { StateLimits } from "../../service/internal.js";
import type { ResolvedNode } from "./config.js";

type Config = Pick<
  ResolvedNode,
  "groups" | "maxValueBytes" | "maxStateBytes" | "maxKeys" | "maxHistoryBytes" | "maxMemoryBytes"
> &
  Partial<Pick<ResolvedNode, "enableDataPersistence">>;
type Heap = Pick<Runtime, "heapBytes" | "memoryBytes">;

/** The heap that is reserved for code, connections and requests in flight. */
const RESERVED_BYTES = 32 << 20;
/** The memory that is reserved for those, and for Node.js itself. */
const RESERVED_MEMORY_BYTES = 128 << 20;
const MEMORY_FRACTION = 2 / 5;
/**
 * A node without a disk also holds its log and up to two snapshots in memory, which makes about six times its state.
 */
const DISKLESS_FRACTION = 1 / 8;
const STATE_FRACTION = 1 / 3;
const HISTORY_FRACTION = 1 / 16;
const LOG_FRACTION = 1 / 16;
/**
 * Estimates for sizing the log: the heap bytes that one entry takes, and (below) the log bytes of the smallest entry.
 */
const ENTRY_HEAP_BYTES = 256;
const MIN_ENTRY_BYTES = 32;
const KEPT_LOG_BYTES = 8 << 20;

/** Returns the size of a node's heap, and the memory that it may use. A figure that is not known is Infinity. */
export function memoryOf(
  { maxMemoryBytes }: Config,
  { heapBytes = Infinity, memoryBytes = Infinity }: Heap,
): Required<Heap> {
  return { heapBytes, memoryBytes: maxMemoryBytes ?? memoryBytes };
}

/** Returns one group's share of V8's heap. The heap's fractions above apply to this share. */
function shareOf({ groups }: Config, { heapBytes = Infinity }: Heap): number {
  return Math.max(heapBytes - RESERVED_BYTES, heapBytes / 4) / Math.max(1, groups.length);
}

/** Returns one group's share of the memory that the node may use. */
function memoryShareOf({ groups, maxMemoryBytes }: Config, { memoryBytes = Infinity }: Heap): number {
  const bytes = maxMemoryBytes ?? memoryBytes;
  return Math.max(bytes - RESERVED_MEMORY_BYTES, bytes / 2) / Math.max(1, groups.length);
}

/**
 * Returns the state that a group's share of the memory holds. A node without a disk gets less, but that reduction stops
 * at `heapLimit`.
 */
function stateByMemory(config: Config, heap: Heap, heapLimit: number): number {
  const share = memoryShareOf(config, heap);
  if (config.enableDataPersistence !== false) return share * MEMORY_FRACTION;
  return Math.min(share * MEMORY_FRACTION, Math.max(share * DISKLESS_FRACTION, heapLimit));
}

/** Returns the state that a group's share of the memory holds for certain on a node without a disk. */
export function disklessStateOf(config: Config, heap: Heap): number {
  return Math.floor(memoryShareOf(config, heap) * DISKLESS_FRACTION);
}

/**
 * Returns `maxMemoryBytes` for a node that gets one of `parts` equal parts of the machine's memory, or undefined if
 * that is not known. The part is raised, as far as the memory goes, until it covers the state that the node's heap can
 * hold.
 */
export function partOfMemory({ heapBytes = 0, memoryBytes }: Heap, parts: number): number | undefined {
  const forHeap = (heapBytes * STATE_FRACTION) / MEMORY_FRACTION + RESERVED_MEMORY_BYTES;
  return memoryBytes && Math.ceil(Math.min(memoryBytes, Math.max(memoryBytes / parts, forHeap)));
}

/** Returns the limits of each group's state: the node's settings, with defaults that follow the memory and the heap. */
export function stateLimitsOf(config: Config, heap: Heap): StateLimits {
  const { maxValueBytes: valueBytes, maxStateBytes, maxKeys: keys = Infinity, maxHistoryBytes } = config;
  const share = shareOf(config, heap);
  const historyShare = Math.floor(share * HISTORY_FRACTION);
  const historyBytes =
    maxHistoryBytes === DEFAULT_HISTORY_BYTES ? Math.min(maxHistoryBytes, historyShare) : maxHistoryBytes;
  // If `maxHistoryBytes` exceeds the history's share of the heap, the excess comes out of the keys' share, up to 75% of
  // it.
  const stateShare = share * STATE_FRACTION;
  const left = Math.max(stateShare - Math.max(0, historyBytes - historyShare), stateShare / 4);
  const heapBytes = Math.floor(left);
  const byMemory = Math.floor(stateByMemory(config, heap, heapBytes));
  if (maxStateBytes !== undefined || byMemory === Infinity) {
    return { valueBytes, stateBytes: maxStateBytes ?? heapBytes, keys, historyBytes };
  }
  return { valueBytes, stateBytes: byMemory, keys, historyBytes, heapBytes };
}

/**
 * `withRoomForUncounted` changes a limit in steps of this fraction, and only in a store that is this full, because each
 * change is a log entry.
 */
const LIMIT_STEP = 1 / 32;
const MIN_FULLNESS = 1 / 8;

/**
 * Lowers the default limit on a store's size by the fraction of its memory that `bytes` does not count. `bytes` cannot
 * include that memory, because all replicas must agree on it.
 */
export function withRoomForUncounted(
  limits: StateLimits,
  { bytes, uncountedBytes = 0 }: Pick<KVServerStatus, "bytes" | "uncountedBytes">,
): StateLimits {
  // Only the default limits bound the heap.
  const isDefault = limits.heapBytes !== undefined;
  if (!isDefault || bytes < MIN_FULLNESS * limits.stateBytes) return limits;
  const counted = Math.round(bytes / (bytes + uncountedBytes) / LIMIT_STEP) * LIMIT_STEP;
  return { ...limits, stateBytes: Math.floor(limits.stateBytes * counted) };
}

/**
 * Returns the memory budget of a group whose history may outgrow `historyBytes`. That excess shares the budget with the
 * keys. A high `maxStateBytes` does not raise the budget.
 */
export function historyBudgetOf(config: Config, heap: Heap): Pick<Retention, "bytes" | "heapBytes" | "historyBytes"> {
  const {
    stateBytes,
    heapBytes = stateBytes,
    historyBytes = 0,
  } = stateLimitsOf({ ...config, maxStateBytes: undefined }, heap);
  return { bytes: Math.min(stateBytes, config.maxStateBytes ?? Infinity), heapBytes, historyBytes };
}

/** How much state and history all groups of a node together may have. */
export interface MemoryCapacity {
  readonly stateBytes: number;
  /** The part of the state that may lie on V8's heap. */
  readonly heapBytes: number;
  readonly historyBytes: number;
}

/** Returns the node's capacity. A configured `maxStateBytes` counts only as far as the memory and the heap go. */
export function memoryCapacityOf(config: Config, heap: Heap): MemoryCapacity {
  const { stateBytes, heapBytes = stateBytes, historyBytes = 0 } = stateLimitsOf(config, heap);
  const count = Math.max(1, config.groups.length);
  return {
    stateBytes: count * Math.floor(Math.min(stateBytes, memoryShareOf(config, heap))),
    heapBytes: count * Math.floor(Math.min(heapBytes, shareOf(config, heap))),
    historyBytes: count * historyBytes,
  };
}

/**
 * Returns how much of one group the node's own memory can hold: the default limits, or more if `maxStateBytes` says so.
 */
export function groupCapacityOf(config: Config, heap: Heap): MemoryCapacity {
  const given = memoryCapacityOf(config, heap);
  const byDefault = memoryCapacityOf({ ...config, maxStateBytes: undefined }, heap);
  const share = (limit: keyof MemoryCapacity): number =>
    Math.max(given[limit], byDefault[limit]) / Math.max(1, config.groups.length);
  return { stateBytes: share("stateBytes"), heapBytes: share("heapBytes"), historyBytes: share("historyBytes") };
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
