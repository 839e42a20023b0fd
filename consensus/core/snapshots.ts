// Snapshot transfer (§7), for Raft and Multi-Paxos alike: how a sender cuts a snapshot into chunks, and how the
// receiver reassembles them.

import { bytesIn, SnapshotBlob } from "../../runtime/index.js";
import { extendChecksum, type IncomingChunk } from "../../storage/contract.js";
import type { Slice } from "./types.js";

/**
 * The id of the server that sent each received snapshot. With Paxos, that need not be the leader.
 *
 * Only server/node/group/integrity.ts reads it, to know whose state a node has copied. That code sees nothing but the
 * blob on its way to storage, so the blob is the key.
 */
export const snapshotSenders = new WeakMap<SnapshotBlob, number>();

/**
 * Reassembles a snapshot from its chunks (Figure 13). Out-of-order chunks are buffered until the gap is filled.
 *
 * A small snapshot is collected in memory. A large one is "spooled": its chunks go to a file as they arrive. A spooled
 * transfer ends with an extra round trip, because the receiver installs a snapshot only while it handles a chunk:
 *
 * 1. The last chunk arrives. The receiver cannot install yet, because the chunk is not on disk.
 * 2. The write completes, and the receiver acknowledges the chunk.
 * 3. The sender has no bytes left, so it sends an empty chunk. The receiver now installs the snapshot.
 *
 * An empty snapshot is sent as one empty chunk too.
 */
export class IncomingSnapshot {
  /** Identifies the sender. Two servers may serialize the same state differently, so their chunks must not be mixed. */
  readonly source: number;
  readonly index: number;
  readonly size: number;
  /** The chunks that are in memory, in order. */
  readonly parts: Uint8Array[] = [];
  /** The number of bytes that have arrived without a gap. */
  received = 0;
  /**
   * The size of the first chunk, and so of all but the last. Only Paxos uses it: there the receiver asks for each chunk
   * by its offset, so it must know how far apart the offsets are.
   */
  chunkBytes = 0;
  /** The blob that storage fills, or null if the snapshot is collected in `parts`. */
  readonly spool: SnapshotBlob | null;
  /** The numbers of the first and the last disk write to the spool. */
  #firstWrite = Infinity;
  #lastWrite = 0;
  #checksum = 0;
  readonly #outOfOrder = new Map<number, Uint8Array>();

  constructor(source: number, index: number, size: number, isSpooled = false) {
    this.spool = isSpooled ? new SnapshotBlob(null, size) : null;
    this.source = source;
    this.index = index;
    this.size = size;
  }

  /** Whether all bytes have arrived. They may not be on disk yet. */
  get isWhole(): boolean {
    return this.received === this.size;
  }

  /** Whether the snapshot can be installed, given the number of the last durable write. */
  isComplete(durableWrite: number): boolean {
    return this.isWhole && durableWrite >= this.#lastWrite;
  }

  /** Whether storage has discarded the spool, as it does on a full disk. The transfer must then begin again. */
  isLost(durableWrite: number): boolean {
    return durableWrite >= this.#firstWrite && this.spool?.isGone === true;
  }

  /**
   * Passes the chunks in memory to `persist`, if the snapshot is spooled. `persist` returns the number of its disk
   * write.
   */
  spill(persist: (chunk: IncomingChunk) => number): void {
    const { index, parts, spool } = this;
    if (spool === null) return;

    let offset = this.received - bytesIn(parts);
    for (const bytes of parts.splice(0)) {
      if (bytes.length === 0) continue;
      this.#lastWrite = persist({ index, data: spool, offset, bytes });
      this.#firstWrite = Math.min(this.#firstWrite, this.#lastWrite);
      offset += bytes.length;
    }
  }

  /**
   * Adds a chunk that starts at most `maxAheadBytes` past the received prefix, and returns whether it was kept. A
   * sender is only further ahead if this server has restarted and lost the earlier chunks.
   */
  add(offset: number, data: Uint8Array, maxAheadBytes: number): boolean {
    if (offset < this.received || offset - this.received > maxAheadBytes) return false;
    if (offset + data.length > this.size) return false;
    this.#outOfOrder.set(offset, data);

    // Move the buffered chunks that now continue the received prefix to `parts`.
    for (
      let next = this.#outOfOrder.get(this.received);
      next !== undefined;
      next = this.#outOfOrder.get(this.received)
    ) {
      this.#outOfOrder.delete(this.received);
      this.parts.push(next);
      this.chunkBytes ||= next.length;
      this.received += next.length;
      this.#checksum = extendChecksum(this.#checksum, next);
    }
    return true;
  }

  /**
   * Finishes the transfer: returns the whole snapshot, labelled with its checksum and ready to install. Returns null if
   * the checksum differs from the sender's, `expected`. A sender without one for its snapshot sends none.
   */
  verified(expected: number | undefined): SnapshotBlob | null {
    if (expected !== undefined && expected !== this.#checksum) return null;

    // Pinning keeps the spool's file readable while the service restores its state from it.
    const blob = this.spool === null ? new SnapshotBlob(this.parts) : this.spool.pin();
    return Object.assign(blob, { checksum: this.#checksum });
  }
}

// ---- sending a snapshot ---------------------------------------------------------------------------------------------

const NO_BYTES = new Uint8Array(0);

export interface Chunk {
  /** The snapshot chunk's bytes. Empty if they are not in memory; `slice` then gives the range to read from disk. */
  readonly data: Uint8Array;
  readonly slice: Slice | undefined;
  readonly length: number;
}

/** Returns the chunk of at most `maxBytes` that starts at `offset`. */
export function chunkAt(blob: SnapshotBlob, offset: number, maxBytes: number): Chunk {
  const length = Math.min(maxBytes, blob.length - offset);
  const bytesInMemory = blob.at(offset, length);
  const slice = bytesInMemory === null ? { data: blob, offset, length } : undefined;
  return { data: bytesInMemory ?? NO_BYTES, slice, length };
}
