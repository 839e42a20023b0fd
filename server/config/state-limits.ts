// Divides the memory among the groups of a node, so that writes fail with STORE_FULL before the process runs out of it.
//
// There are two budgets: the memory that the node may use, and V8's heap, which has a limit of its own. Of each, a
// reserve is set aside, and the rest is divided equally among the groups. A group uses its two shares as follows:
//
//   share of the memory   2/5   the state, which is its keys and values (`stateBytes`)
//   share of the heap     1/3   the part of the state that lies on the heap (`heapBytes` in the limits)
//                         1/16  the history of changes (`historyBytes`)
//                         1/16  the objects of the log's entries, whose bytes lie outside the heap
//
// The state gets less than half of the memory because keys and history may be there twice: a copy-on-write snapshot in
// progress retains what has been overwritten since it began.

import { DEFAULT_HISTORY_BYTES, type KVServerStatus, type Retention } from "../../kvraft/internal.js";
import type { Runtime } from "../../runtime/index.js";
import type { StateLimits } from "../../service/internal.js";
import type { ResolvedNode } from "./config.js";

type Config = Pick<
  ResolvedNode,
  "groups" | "maxValueBytes" | "maxStateBytes" | "maxKeys" | "maxHistoryBytes" | "maxMemoryBytes"
> &
  Partial<Pick<ResolvedNode, "enableDataPersistence">>;
/** The size of V8's whole heap, and the memory of the machine or container. */
type MemorySizes = Pick<Runtime, "heapBytes" | "memoryBytes">;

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
/** An estimate of the heap that the objects of one log entry take. */
const ENTRY_HEAP_BYTES = 256;
/** An estimate of the smallest entry's size in the log. */
const MIN_ENTRY_BYTES = 32;
/** The upper bound of `LogLimits.keptLogBytes`. */
const KEPT_LOG_BYTES = 8 << 20;

/** Returns the size of a node's heap, and the memory that it may use. A figure that is not known is Infinity. */
export function memoryOf(
  { maxMemoryBytes }: Config,
  { heapBytes = Infinity, memoryBytes = Infinity }: MemorySizes,
): Required<MemorySizes> {
  return { heapBytes, memoryBytes: maxMemoryBytes ?? memoryBytes };
}

/** Returns one group's share of V8's heap. However small the heap is, the reserve leaves the groups a quarter of it. */
function heapShareOf({ groups }: Config, { heapBytes = Infinity }: MemorySizes): number {
  return Math.max(heapBytes - RESERVED_BYTES, heapBytes / 4) / Math.max(1, groups.length);
}

/** Returns one group's share of the memory that the node may use. The reserve leaves the groups at least half. */
function memoryShareOf({ groups, maxMemoryBytes }: Config, { memoryBytes = Infinity }: MemorySizes): number {
  const bytes = maxMemoryBytes ?? memoryBytes;
  return Math.max(bytes - RESERVED_MEMORY_BYTES, bytes / 2) / Math.max(1, groups.length);
}

/**
 * Returns the bytes of state that a group's share of the memory holds. A node with a disk gets `MEMORY_FRACTION` of the
 * share. A node without one gets `DISKLESS_FRACTION` or `heapLimit` (the limit on the state in the heap), whichever is
 * larger, but never more than a node with a disk.
 */
function stateByMemory(config: Config, sizes: MemorySizes, heapLimit: number): number {
  const share = memoryShareOf(config, sizes);
  if (config.enableDataPersistence !== false) return share * MEMORY_FRACTION;
  return Math.min(share * MEMORY_FRACTION, Math.max(share * DISKLESS_FRACTION, heapLimit));
}

/**
 * Returns the bytes of state that a group on a node without a disk can have, with room for its log and snapshots. The
 * default limit may be higher (see `stateByMemory`), so ../monitoring/diskless-memory.ts watches for the difference.
 */
export function disklessStateOf(config: Config, sizes: MemorySizes): number {
  return Math.floor(memoryShareOf(config, sizes) * DISKLESS_FRACTION);
}

/**
 * Returns `maxMemoryBytes` for a node that shares its machine, such as that of `openStore`, or undefined if the
 * machine's memory is not known. The node gets one of `parts` equal parts of the memory. If that would hold less state
 * than the node's heap does, it gets more, up to the whole memory.
 */
export function partOfMemory({ heapBytes = 0, memoryBytes }: MemorySizes, parts: number): number | undefined {
  // With this much memory, the state's fraction of the memory equals its fraction of the heap.
  const memoryToMatchHeap = (heapBytes * STATE_FRACTION) / MEMORY_FRACTION + RESERVED_MEMORY_BYTES;
  return memoryBytes && Math.ceil(Math.min(memoryBytes, Math.max(memoryBytes / parts, memoryToMatchHeap)));
}

/**
 * Returns the limits of each group's state: the node's settings, with defaults that follow the memory and the heap.
 *
 * By default there are two limits on its size: `stateBytes` from the memory, and `heapBytes` from the heap. If
 * `maxStateBytes` is set or the memory is not known, `stateBytes` is the only one, and `heapBytes` is absent.
 */
export function stateLimitsOf(config: Config, sizes: MemorySizes): StateLimits {
  const { maxValueBytes: valueBytes, maxStateBytes, maxKeys: keys = Infinity, maxHistoryBytes } = config;
  const share = heapShareOf(config, sizes);
  const historyShare = Math.floor(share * HISTORY_FRACTION);
  const historyBytes =
    maxHistoryBytes === DEFAULT_HISTORY_BYTES ? Math.min(maxHistoryBytes, historyShare) : maxHistoryBytes;

  // If `maxHistoryBytes` exceeds the history's share of the heap, the excess comes out of the state's share, up to 75%
  // of it.
  const stateShare = share * STATE_FRACTION;
  const stateShareAfterHistory = Math.max(stateShare - Math.max(0, historyBytes - historyShare), stateShare / 4);
  const limitByHeap = Math.floor(stateShareAfterHistory);
  const limitByMemory = Math.floor(stateByMemory(config, sizes, limitByHeap));

  if (maxStateBytes !== undefined || limitByMemory === Infinity) {
    return { valueBytes, stateBytes: maxStateBytes ?? limitByHeap, keys, historyBytes };
  }
  return { valueBytes, stateBytes: limitByMemory, keys, historyBytes, heapBytes: limitByHeap };
}

/** `withRoomForUncounted` changes a limit only in steps of this fraction, because each change is a log entry. */
const LIMIT_STEP = 1 / 32;
/** For the same reason, it leaves the limit alone until the store is this full. */
const MIN_FULLNESS = 1 / 8;

/**
 * Lowers the default limit on a store's size, to make room for memory that the size does not count. Long text values
 * can take more memory than `bytes` counts for them, and `uncountedBytes` is that excess. `bytes` cannot include it,
 * because all replicas must agree on `bytes`. For example, if a quarter of the store's memory is uncounted, the limit
 * falls by a quarter.
 */
export function withRoomForUncounted(
  limits: StateLimits,
  { bytes, uncountedBytes = 0 }: Pick<KVServerStatus, "bytes" | "uncountedBytes">,
): StateLimits {
  // `stateLimitsOf` sets `heapBytes` only if it has derived `stateBytes` from the memory.
  const isDefault = limits.heapBytes !== undefined;
  if (!isDefault || bytes < MIN_FULLNESS * limits.stateBytes) return limits;
  const countedFraction = Math.round(bytes / (bytes + uncountedBytes) / LIMIT_STEP) * LIMIT_STEP;
  return { ...limits, stateBytes: Math.floor(limits.stateBytes * countedFraction) };
}

/**
 * Returns the memory budget of a group that keeps its history until it is compacted, as etcd's API does. Such a history
 * may outgrow `historyBytes`, and then uses the room that the keys leave free within the limits on the state. The
 * budget is the default of those limits: `maxStateBytes` can lower it, but not raise it.
 */
export function historyBudgetOf(
  config: Config,
  sizes: MemorySizes,
): Pick<Retention, "bytes" | "heapBytes" | "historyBytes"> {
  const {
    stateBytes,
    heapBytes = stateBytes,
    historyBytes = 0,
  } = stateLimitsOf({ ...config, maxStateBytes: undefined }, sizes);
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
export function memoryCapacityOf(config: Config, sizes: MemorySizes): MemoryCapacity {
  const { stateBytes, heapBytes = stateBytes, historyBytes = 0 } = stateLimitsOf(config, sizes);
  const count = Math.max(1, config.groups.length);
  return {
    stateBytes: count * Math.floor(Math.min(stateBytes, memoryShareOf(config, sizes))),
    heapBytes: count * Math.floor(Math.min(heapBytes, heapShareOf(config, sizes))),
    historyBytes: count * historyBytes,
  };
}

/**
 * Returns how much of one group the node's own memory can hold: the default limits, or more if `maxStateBytes` says so.
 */
export function groupCapacityOf(config: Config, sizes: MemorySizes): MemoryCapacity {
  const given = memoryCapacityOf(config, sizes);
  const byDefault = memoryCapacityOf({ ...config, maxStateBytes: undefined }, sizes);
  // Both are totals over all groups of the node, so divide them to get one group's part.
  const perGroup = (limit: keyof MemoryCapacity): number =>
    Math.max(given[limit], byDefault[limit]) / Math.max(1, config.groups.length);
  return {
    stateBytes: perGroup("stateBytes"),
    heapBytes: perGroup("heapBytes"),
    historyBytes: perGroup("historyBytes"),
  };
}

export interface LogLimits {
  /** A group takes a snapshot after this many entries, however small they are. */
  readonly maxLogEntries: number;
  /** The bytes of compacted log that stay in memory, so that a follower that lags by less needs no snapshot. */
  readonly keptLogBytes: number;
}

/** Returns the limits that keep each group's log within its share of the heap. */
export function logLimitsOf(config: Config, sizes: MemorySizes): LogLimits {
  const maxLogEntries = Math.ceil((heapShareOf(config, sizes) * LOG_FRACTION) / ENTRY_HEAP_BYTES);
  return { maxLogEntries, keptLogBytes: Math.min(KEPT_LOG_BYTES, maxLogEntries * MIN_ENTRY_BYTES) };
}
