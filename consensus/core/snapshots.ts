import { SnapshotBlob } from "../../runtime/index.js";
import { extendChecksum } from "../../storage/index.js";
import type { ReplicaConfig } from "./config.js";
import type { ServerLog, Slice, Snapshot } from "./types.js";

/** Reassembles a snapshot from its chunks (Figure 13). Out-of-order chunks are buffered until the gap is filled. */
export class IncomingSnapshot {
  /** Identifies the sender. Two servers may serialize the same state differently, so their chunks must not be mixed. */
  readonly source: number;
  readonly index: number;
  readonly size: number;
  readonly parts: Uint8Array[] = [];
  received = 0;
  #checksum = 0;
  /** Out-of-order chunks, by offset. */
  readonly #outOfOrder = new Map<number, Uint8Array>();

  constructor(source: number, index: number, size: number) {
    this.source = source;
    this.index = index;
    this.size = size;
  }

  get isWhole(): boolean {
    return this.received === this.size;
  }

  /**
   * Adds a chunk that starts at most `maxAheadBytes` past the received prefix, and returns whether it was kept. A sender is
   * only further ahead if this server has restarted and lost the earlier chunks.
   */
  add(offset: number, data: Uint8Array, maxAheadBytes: number): boolean {
    if (offset < this.received || offset - this.received > maxAheadBytes) return false;
    if (offset + data.length > this.size) return false;
    this.#outOfOrder.set(offset, data);
    for (
      let next = this.#outOfOrder.get(this.received);
      next !== undefined;
      next = this.#outOfOrder.get(this.received)
    ) {
      this.#outOfOrder.delete(this.received);
      this.parts.push(next);
      this.received += next.length;
      this.#checksum = extendChecksum(this.#checksum, next);
    }
    return true;
  }

  /** Returns the whole snapshot, or null if it does not have the sender's checksum. Older releases send none. */
  verified(expected: number | undefined): SnapshotBlob | null {
    if (expected !== undefined && expected !== this.#checksum) return null;
    return Object.assign(new SnapshotBlob(this.parts), { checksum: this.#checksum });
  }
}

const NO_BYTES = new Uint8Array(0);

export interface Chunk {
  /** The snapshot chunk's bytes. Empty if they are not in memory; `slice` then gives the range to read from disk. */
  readonly data: Uint8Array;
  readonly slice: Slice | undefined;
  readonly length: number;
}

/** Returns the chunk of at most `maxBytes` that starts at `offset`. */
export function chunkAt(data: SnapshotBlob, offset: number, maxBytes: number): Chunk {
  const length = Math.min(maxBytes, data.length - offset);
  const found = data.at(offset, length);
  const slice = found === null ? { data, offset, length } : undefined;
  return { data: found ?? NO_BYTES, slice, length };
}

/**
 * The highest index that compaction may drop. While a follower is catching up, the log retains up to a snapshot's size of older
 * entries, because they are cheaper to send than a second snapshot. That does not apply if a snapshot fits in one message.
 */
export function compactionLimit(
  log: ServerLog,
  snapshot: Snapshot | null,
  config: ReplicaConfig,
  isCatchingUp: boolean,
): number {
  const snapshotBytes = snapshot?.data.length ?? 0;
  const isWorthIt = snapshotBytes > config.snapshotChunkBytes && isCatchingUp;
  let bytes = Math.max(isWorthIt ? snapshotBytes : 0, config.keptLogBytes);
  let index = snapshot?.index ?? 0;
  while (index > log.lastIncludedIndex && bytes > 0) {
    bytes -= log.sizeAt(index);
    if (bytes >= 0) index--;
  }
  return index;
}
