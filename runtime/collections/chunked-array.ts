import { assert } from "../errors.js";

/** The number of slots in a chunk. It is a power of two, so that shifts and masks can locate an index. */
const CHUNK_SIZE = 1024;

/**
 * A sparse array for the uncompacted tail of a log, addressed by log index. The values are stored in fixed-size chunks,
 * so that a change moves at most one chunk, however long the log is.
 */
export class ChunkedArray<T> {
  /** The values up to and including this index have been dropped. */
  base: number;
  /** The highest index with a value, or `base` if there is none. */
  last: number;
  /** The index of the first slot in the first chunk. */
  #start: number;
  #chunks: (T | undefined)[][] = [];

  constructor(base: number) {
    this.base = base;
    this.last = base;
    this.#start = base + 1;
  }

  at(index: number): T | undefined {
    if (index <= this.base || index > this.last) return undefined;
    const offset = index - this.#start;
    return this.#chunks[offset >>> 10]?.[offset & (CHUNK_SIZE - 1)];
  }

  set(index: number, value: T): void {
    assert(index > this.base, () => `index ${index} has been dropped (the array starts after ${this.base})`);
    const offset = index - this.#start;
    const chunk = (this.#chunks[offset >>> 10] ??= []);
    chunk[offset & (CHUNK_SIZE - 1)] = value;
    if (index > this.last) this.last = index;
  }

  /** Returns the values from `from` to `to` inclusive, clamped to the stored range. */
  slice(from: number, to: number): (T | undefined)[] {
    const first = Math.max(from, this.base + 1);
    const end = Math.min(to, this.last);
    if (first === end) return [this.at(first)];
    const values = new Array<T | undefined>(Math.max(0, end + 1 - first));
    for (let i = 0; i < values.length; i++) values[i] = this.at(first + i);
    return values;
  }

  /** Drops the values up to `index`. */
  drop(index: number): void {
    if (index >= this.last) return this.clear(index);
    const offset = index + 1 - this.#start;
    const fullChunks = offset >>> 10;
    if (fullChunks > 0) this.#chunks.splice(0, fullChunks);
    // Skip the slots that are already cleared, so that dropping values one at a time stays cheap.
    const first = fullChunks > 0 ? 0 : this.base + 1 - this.#start;
    const chunk = this.#chunks[0] ?? [];
    for (let at = Math.min(offset & (CHUNK_SIZE - 1), chunk.length) - 1; at >= first; at--) chunk[at] = undefined;
    this.#start += fullChunks * CHUNK_SIZE;
    this.base = index;
  }

  /** Drops the values from `index` on. */
  cut(index: number): void {
    if (index > this.last) return;
    if (index <= this.base + 1) return this.clear(this.base);
    const offset = index - this.#start;
    this.#chunks.length = Math.min(this.#chunks.length, (offset >>> 10) + 1);
    const chunk = this.#chunks[offset >>> 10];
    if (chunk !== undefined) chunk.length = Math.min(chunk.length, offset & (CHUNK_SIZE - 1));
    this.last = index - 1;
  }

  /** Drops everything; the next index is the one after `base`. */
  clear(base: number): void {
    this.#chunks = [];
    this.#start = base + 1;
    this.base = base;
    this.last = base;
  }
}
