// Divides the memory among the groups of a node, so that writes fail with STORE_FULL before the process runs out of it.
//
// There are two budgets: the memory that the node may use, and V8's heap, which has a limit of its own. Of each, a
// reserve is set aside, and the rest is divided equally among the groups. A group uses its two shares as follows:
//
//   share of the memory   2/5   the state, which is its keys and values; 1/8 on a node without a disk
//   share of the heap     1/3   the part of the state that lies on the heap
//                         1/16  the history of changes
//                         1/16  the objects of the log's entries, whose bytes lie outside the heap
//
// The first three rows become the `stateBytes`, `heapBytes` and `historyBytes` of the group's `StateLimits`.
//
// The state gets less than half of the memory because keys and history may be there twice: a copy-on-write snapshot in
// progress retains what has been overwritten since it began.

import { DEFAULT_HISTORY_BYTES, type KVServerStatus, type Retention } from "../../kvraft/internal.js";
import { MAX_FREE_POOL_BYTES, type Runtime } from "../../runtime/index.js";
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
const RESERVED_HEAP_BYTES = 32 << 20;
/** The memory that is reserved for those and Node.js itself, and for the buffer pools of the encoder and the log. */
const RESERVED_MEMORY_BYTES = (96 << 20) + 2 * MAX_FREE_POOL_BYTES;

// The fractions of a group's shares, as in the table above.
const STATE_OF_MEMORY = 2 / 5;
const STATE_OF_HEAP = 1 / 3;
const HISTORY_OF_HEAP = 1 / 16;
const LOG_OF_HEAP = 1 / 16;
/**
 * A node without a disk also holds its log and up to two snapshots in memory, which makes about six times its state.
 */
const DISKLESS_STATE_OF_MEMORY = 1 / 8;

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
  return Math.max(heapBytes - RESERVED_HEAP_BYTES, heapBytes / 4) / Math.max(1, groups.length);
}

/** Returns one group's share of the memory that the node may use. The reserve leaves the groups at least half. */
function memoryShareOf({ groups, maxMemoryBytes }: Config, { memoryBytes = Infinity }: MemorySizes): number {
  const bytes = maxMemoryBytes ?? memoryBytes;
  return Math.max(bytes - RESERVED_MEMORY_BYTES, bytes / 2) / Math.max(1, groups.length);
}

/** Returns the fraction of a group's share of the memory that its state may take. */
function stateOfMemory(hasDisk: boolean): number {
  return hasDisk ? STATE_OF_MEMORY : DISKLESS_STATE_OF_MEMORY;
}

/**
 * Returns `maxMemoryBytes` for a node that shares its machine, such as that of `openStore`, or undefined if the
 * machine's memory is not known. The node gets one of `parts` equal parts of the memory. If that would hold less state
 * than the node's heap does, it gets more, up to the whole memory.
 */
export function partOfMemory(
  { heapBytes = 0, memoryBytes }: MemorySizes,
  parts: number,
  hasDisk = true,
): number | undefined {
  if (!memoryBytes) return memoryBytes;
  // With this much memory, the state's fraction of the memory equals its fraction of the heap.
  const memoryToMatchHeap = (heapBytes * STATE_OF_HEAP) / stateOfMemory(hasDisk) + RESERVED_MEMORY_BYTES;
  const wanted = Math.max(memoryBytes / parts, memoryToMatchHeap);
  return Math.ceil(Math.min(memoryBytes, wanted));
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
  const historyShare = Math.floor(share * HISTORY_OF_HEAP);
  // An unset `maxHistoryBytes` has been replaced by its default already. Only the default shrinks to fit the heap.
  const isDefaultHistory = maxHistoryBytes === DEFAULT_HISTORY_BYTES;
  const historyBytes = isDefaultHistory ? Math.min(maxHistoryBytes, historyShare) : maxHistoryBytes;

  // A history beyond its share takes from the state's share, of which at least a quarter remains.
  const stateShare = share * STATE_OF_HEAP;
  const excessHistory = Math.max(0, historyBytes - historyShare);
  const minStateShare = stateShare / 4;
  const limitByHeap = Math.floor(Math.max(stateShare - excessHistory, minStateShare));
  const limitByMemory = Math.floor(
    memoryShareOf(config, sizes) * stateOfMemory(config.enableDataPersistence !== false),
  );

  if (maxStateBytes !== undefined || limitByMemory === Infinity) {
    return { valueBytes, stateBytes: maxStateBytes ?? limitByHeap, keys, historyBytes };
  }
  return { valueBytes, stateBytes: limitByMemory, keys, historyBytes, heapBytes: limitByHeap };
}

/**
 * Lowers the default limit on a store's size, to make room for memory that the size does not count. `uncountedBytes` is
 * the memory of the objects around long text values. It may differ between replicas, so it cannot be part of `bytes`,
 * on which they must agree. For example, if a quarter of the store's memory is uncounted, the limit falls by a quarter.
 */
export function withRoomForUncounted(
  limits: StateLimits,
  { bytes, uncountedBytes = 0 }: Pick<KVServerStatus, "bytes" | "uncountedBytes">,
): StateLimits {
  // Each change of a limit is a log entry. So the limit changes only in steps, and only once the store is this full.
  const step = 1 / 32;
  const minFullness = 1 / 8;

  // `stateLimitsOf` sets `heapBytes` only if it has derived `stateBytes` from the memory.
  const isDefault = limits.heapBytes !== undefined;
  if (!isDefault || bytes < minFullness * limits.stateBytes) return limits;
  const countedFraction = Math.round(bytes / (bytes + uncountedBytes) / step) * step;
  return { ...limits, stateBytes: Math.floor(limits.stateBytes * countedFraction) };
}

/**
 * Returns the memory that a group's keys and history may take together, if it keeps its history until it is compacted,
 * as etcd's API does. Such a history may outgrow `historyBytes`, and use what the keys leave free.
 *
 * The result is the default limits on the state. A `maxStateBytes` can lower it, but not raise it.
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

/** How much state and history one group may have, or all groups of a node together. */
export interface MemoryCapacity {
  readonly stateBytes: number;
  /** The part of the state that may lie on V8's heap. */
  readonly heapBytes: number;
  readonly historyBytes: number;
}

/** Returns a group's limits. A configured `maxStateBytes` counts only as far as the group's shares go. */
function limitsWithinShares(config: Config, sizes: MemorySizes): MemoryCapacity {
  const { stateBytes, heapBytes = stateBytes, historyBytes = 0 } = stateLimitsOf(config, sizes);
  return {
    stateBytes: Math.floor(Math.min(stateBytes, memoryShareOf(config, sizes))),
    heapBytes: Math.floor(Math.min(heapBytes, heapShareOf(config, sizes))),
    historyBytes,
  };
}

/** Returns how much all groups of the node together may hold under its settings. */
export function memoryCapacityOf(config: Config, sizes: MemorySizes): MemoryCapacity {
  const { stateBytes, heapBytes, historyBytes } = limitsWithinShares(config, sizes);
  const count = Math.max(1, config.groups.length);
  return { stateBytes: count * stateBytes, heapBytes: count * heapBytes, historyBytes: count * historyBytes };
}

/**
 * Returns how much of one group the node's own memory can hold: the default limits, or more if `maxStateBytes` says so.
 */
export function groupCapacityOf(config: Config, sizes: MemorySizes): MemoryCapacity {
  const given = limitsWithinShares(config, sizes);
  const byDefault = limitsWithinShares({ ...config, maxStateBytes: undefined }, sizes);
  return {
    stateBytes: Math.max(given.stateBytes, byDefault.stateBytes),
    heapBytes: Math.max(given.heapBytes, byDefault.heapBytes),
    historyBytes: Math.max(given.historyBytes, byDefault.historyBytes),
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
  const maxLogEntries = Math.ceil((heapShareOf(config, sizes) * LOG_OF_HEAP) / ENTRY_HEAP_BYTES);
  return { maxLogEntries, keptLogBytes: Math.min(KEPT_LOG_BYTES, maxLogEntries * MIN_ENTRY_BYTES) };
}
