// The two ends of a shard's copy. The shard travels as one byte stream: the chunks of its store's snapshot, each after its length.
// Parts are addressed by offset, so they fit any limit on log entries, whatever the size of a value.

import { concatBytes, Queue } from "../../runtime/index.js";
import { KvStore, rebasedSnapshot, RestoredState } from "../../kvraft/internal.js";
import type { ExportPart } from "../protocol.js";

const LENGTH_BYTES = 4;
/** Shards exist from this cluster version on. */
export const SHARDS_VERSION = 2;

/** Returns the snapshot of an empty store whose revisions and versions begin above `floor`. */
export function emptySnapshot(floor: number): Iterable<Uint8Array> {
  const store = new KvStore();
  store.onRules(SHARDS_VERSION);
  return rebasedSnapshot(store, floor, new Set());
}

/** The stream of a frozen shard on one server. It is encoded on demand and kept, because a mover may ask for a part again. */
export class Export {
  /** Identifies this stream. Another server's stream of the same shard may differ. */
  readonly id: string;
  readonly #chunks: Iterator<Uint8Array>;
  readonly #pieces: { readonly offset: number; readonly bytes: Uint8Array }[] = [];
  #length = 0;
  #isComplete = false;

  constructor(id: string, chunks: Iterable<Uint8Array>) {
    this.id = id;
    this.#chunks = chunks[Symbol.iterator]();
  }

  read(offset: number, maxBytes: number): ExportPart {
    const end = offset + maxBytes;
    while (this.#length <= end && !this.#isComplete) this.#encodeNext();
    const bytes = concatBytes(
      this.#pieces
        .filter((piece) => piece.offset < end && piece.offset + piece.bytes.length > offset)
        .map((piece) => piece.bytes.subarray(Math.max(0, offset - piece.offset), end - piece.offset)),
    );
    return [this.id, bytes, this.#length <= end];
  }

  #encodeNext(): void {
    const next = this.#chunks.next();
    this.#isComplete = next.done === true;
    if (next.done === true) return;
    const bytes = new Uint8Array(LENGTH_BYTES + next.value.length);
    new DataView(bytes.buffer).setUint32(0, next.value.length);
    bytes.set(next.value, LENGTH_BYTES);
    this.#pieces.push({ offset: this.#length, bytes });
    this.#length += bytes.length;
  }
}

/** A shard that is being installed. Each part is decoded when it is applied, so that no single log entry takes long. */
export class Arrival {
  readonly attempt: number;
  readonly source: string;
  /** The parts so far, which the group's snapshots must hold. */
  readonly parts: Uint8Array[] = [];
  received = 0;
  readonly #restored = new RestoredState();
  readonly #unread = new Queue<Uint8Array>();
  /** The bytes of the first unread part that have been read, and the unread bytes of all parts. */
  #skipped = 0;
  #unreadBytes = 0;
  /** The length of the next chunk, or -1 if that length comes next. */
  #chunkBytes = -1;

  constructor(attempt: number, source: string) {
    this.attempt = attempt;
    this.source = source;
  }

  /** Appends a part. @throws any error if the stream is not a snapshot. */
  add(bytes: Uint8Array): void {
    // Copy the bytes: they are a view of a larger buffer, which they would otherwise keep alive.
    const part = new Uint8Array(bytes);
    this.parts.push(part);
    this.#unread.push(part);
    this.received += part.length;
    this.#unreadBytes += part.length;
    while (this.#unreadBytes >= (this.#chunkBytes < 0 ? LENGTH_BYTES : this.#chunkBytes)) {
      if (this.#chunkBytes < 0) {
        this.#chunkBytes = this.#take(LENGTH_BYTES).reduce((sum, byte) => sum * 256 + byte, 0);
      } else {
        this.#restored.add(this.#take(this.#chunkBytes));
        this.#chunkBytes = -1;
      }
    }
  }

  /** Returns the state after the last part, or null if the stream is truncated or no snapshot of a shard. */
  finish(): RestoredState | null {
    const restored = this.#restored;
    if (this.#unreadBytes > 0 || this.#chunkBytes >= 0 || restored.clusterVersion < SHARDS_VERSION) return null;
    while (restored.finish());
    // The terms of the old group mean nothing here. With term 0, the move is a change of leader to the leases: each one that its
    // owner renews gets its whole TTL again, and the others keep what the lease clock has left them.
    restored.keyspace.leases.term = 0;
    return restored;
  }

  #take(length: number): Uint8Array {
    const pieces: Uint8Array[] = [];
    for (let left = length; left > 0;) {
      const part = this.#unread.at(0) as Uint8Array;
      const piece = part.subarray(this.#skipped, this.#skipped + left);
      pieces.push(piece);
      left -= piece.length;
      this.#skipped += piece.length;
      if (this.#skipped < part.length) break;
      this.#unread.shift();
      this.#skipped = 0;
    }
    this.#unreadBytes -= length;
    return concatBytes(pieces);
  }
}
