import type { SnapshotBlob } from "../../runtime/index.js";
import type { Slice } from "./types.js";

/** A snapshot that is still arriving (figure 13). Chunks that come early are held until those before them are there. */
export class IncomingSnapshot {
  /** Two servers may put the same state into different bytes: all chunks are from one source. */
  readonly source: number;
  readonly index: number;
  readonly size: number;
  readonly parts: Uint8Array[] = [];
  received = 0;
  /** By offset. */
  readonly #early = new Map<number, Uint8Array>();

  constructor(source: number, index: number, size: number) {
    this.source = source;
    this.index = index;
    this.size = size;
  }

  get isWhole(): boolean {
    return this.received === this.size;
  }

  /**
   * Keeps the chunk if it is the next one, or at most `maxAheadBytes` further on. No sender is further ahead, unless this server
   * has started again and forgotten what came before. False where the chunk is of no use.
   */
  add(offset: number, data: Uint8Array, maxAheadBytes: number): boolean {
    if (offset < this.received || offset - this.received > maxAheadBytes) return false;
    if (offset + data.length > this.size) return false;
    this.#early.set(offset, data);
    for (let next = this.#early.get(this.received); next !== undefined; next = this.#early.get(this.received)) {
      this.#early.delete(this.received);
      this.parts.push(next);
      this.received += next.length;
    }
    return true;
  }
}

const NO_BYTES = new Uint8Array(0);

export interface Chunk {
  /** Empty where the bytes are in `slice`. */
  readonly data: Uint8Array;
  readonly slice: Slice | undefined;
  readonly length: number;
}

/** What a snapshot holds from `offset` on, at most `maxBytes` of it. */
export function chunkAt(data: SnapshotBlob, offset: number, maxBytes: number): Chunk {
  const length = Math.min(maxBytes, data.length - offset);
  const found = data.at(offset, length);
  const slice = found === null ? { data, offset, length } : undefined;
  return { data: found ?? NO_BYTES, slice, length };
}
