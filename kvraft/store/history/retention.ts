// Decides how much history one replica keeps beyond the replicated `limits.historyBytes`.
//
// No write depends on the history, so this is a local choice. The history borrows the memory that the keys may take but
// do not use yet, and returns it as they grow. It therefore never makes a write fail, and never raises the node's peak
// memory.
//
// For example, if `Retention.bytes` is 1,000 MB and the keys take 300 MB, the history may borrow 700 MB. Once the keys
// take 900 MB, it may borrow only 100 MB. The same sum is done for V8's heap, and the lower result applies.

import type { History } from "./history.js";
import type { Keyspace } from "../keyspace.js";

/** The memory that a replica's keys and its additional history share. */
export interface Retention {
  readonly bytes: number;
  /** The part of `bytes` that may lie on V8's heap. */
  readonly heapBytes: number;
  /**
   * This node's own setting of `limits.historyBytes`. Commands use the leader's setting, which is in the log. A restore
   * does not know that yet, and uses this one.
   */
  readonly historyBytes: number;
  /**
   * Whether the history borrows memory to keep its revisions until a client calls etcd's Compact. If this is false,
   * only a restore borrows memory, for the history that the snapshot brings along.
   */
  readonly lastsUntilCompacted: boolean;
  /**
   * Called inside `apply` if `lastsUntilCompacted` is true, but memory has run out, so that the history has dropped
   * revisions before any client has compacted them. `oldest` is the first revision that is left.
   */
  readonly onEvicted: (oldest: number) => void;
}

/** Returns how many bytes of history fit into the memory that the keys leave. */
export function spareBytes(retention: Retention, keys: Keyspace, clusterVersion: number, history: History): number {
  // The result limits the history's whole size. So it is the free heap, plus what the history keeps outside the heap.
  const byHeap = Math.max(0, retention.heapBytes - keys.heapBytesIn(clusterVersion)) + history.offHeapBytes;
  // `uncountedBytes` is memory that the keys really take, but that the replicated estimate leaves out.
  const byMemory = retention.bytes - keys.bytesIn(clusterVersion) - keys.uncountedBytes;
  return Math.max(0, Math.min(byMemory, byHeap));
}
