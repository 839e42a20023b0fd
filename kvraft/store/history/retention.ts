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
  /** This node's own limit for the history. It applies during a restore, when the leader's limit is not known yet. */
  readonly historyBytes: number;
  /**
   * Whether the history borrows memory to keep its revisions until a client calls etcd's Compact. If this is false,
   * only a restore borrows memory, for the history that the snapshot brings along.
   */
  readonly lastsUntilCompacted: boolean;
  /**
   * Called inside `apply` when a lasting history has lost revisions that were not compacted. `oldest` is the first that
   * is left.
   */
  readonly onEvicted: (oldest: number) => void;
}

/** Returns how many bytes of history fit into the memory that the keys leave. */
export function spareBytes(retention: Retention, keys: Keyspace, clusterVersion: number, history: History): number {
  // The part of the history that lies outside the heap needs no room on it, so that part comes on top.
  const byHeap = Math.max(0, retention.heapBytes - keys.heapBytesIn(clusterVersion)) + history.offHeapBytes;
  // `uncountedBytes` is memory that the keys really take, but that the replicated estimate leaves out.
  const byMemory = retention.bytes - keys.bytesIn(clusterVersion) - keys.uncountedBytes;
  return Math.max(0, Math.min(byMemory, byHeap));
}
