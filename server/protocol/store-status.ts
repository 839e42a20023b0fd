// The part of a node's status that says how large and how full a key/value store is. The dashboard shares this module
// with the nodes, so it must not use Node.js APIs.

/**
 * The size and limits of a key/value store. `bytes` counts keys, values and an overhead per key. A null limit means
 * none.
 */
export interface StoreStatus {
  readonly keys: number;
  readonly maxKeys: number | null;
  readonly bytes: number;
  /** The size at which the store is full. By default it is lower if the heap will be full before the memory is. */
  readonly maxBytes: number | null;
  /** The part of `bytes` that lies on V8's heap. */
  readonly heapBytes: number;
  /** The size of the change history. See `maxHistoryBytes`. */
  readonly historyBytes: number;
  readonly revision: number;
  readonly sessions: number;
  /** The watches and lock waiters of kvraft's own clients that this node holds. */
  readonly watches: number;
  /**
   * How far expiry lags: the time since the earliest deadline of a lease or TTL that still awaits its expiry. It is 0
   * on a follower.
   */
  readonly expiryLagMs: number;
  /**
   * The store's size as a fraction of what this node's heap or memory holds safely, whichever is scarcer. It can
   * exceed 1.
   */
  readonly ownMemory?: { readonly fullness: number; readonly kind: "heap" | "memory" };
  /** The node whose heap or memory sets `maxBytes`. It is absent if `maxStateBytes` does. */
  readonly limitedBy?: { readonly node: number; readonly kind: "heap" | "memory" };
  /**
   * Present while only the leader's memory limits the store, because the store was too large for a majority's memory
   * when the cluster was upgraded.
   */
  readonly keepsOldLimit?: true;
}

export type MemoryKind = NonNullable<StoreStatus["ownMemory"]>["kind"];

/** Returns how full a store is, from 0 to 1, by bytes or by keys, whichever is closer to its limit. */
export function fullness({ keys, maxKeys, bytes, maxBytes }: StoreStatus): number {
  return Math.max(keys / (maxKeys ?? Infinity), bytes / (maxBytes ?? Infinity));
}

/** The fraction of a store's byte or key limit at which the status and the metrics warn that it is nearly full. */
export const NEARLY_FULL = 0.8;

/** A store refuses a write before it reaches its limit of bytes, so it counts as full from this fraction of them on. */
export const FULL = 0.99;

/** Machines of one type report slightly different memory, so a node counts as smaller only beyond this factor. */
const TOLERANCE = 1.05;

/** Whether the node's own memory is nearly full, and the store's limits do not protect it. */
export function isTooSmall(store: StoreStatus): boolean {
  const own = store.ownMemory?.fullness ?? 0;
  return own >= NEARLY_FULL && own > TOLERANCE * Math.min(1, fullness(store));
}
