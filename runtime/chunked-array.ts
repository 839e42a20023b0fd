import { assert } from "./errors.js";

/** The number of slots in a chunk. It is a power of two, so that shifts and masks can locate an index. */
const PIECE = 1024;

/**
 * A sparse array for the uncompacted tail of a log, addressed by log index. The values are stored in fixed-size chunks, so that
 * a change moves at most one chunk, however long the log is.
 */
export class ChunkedArray<T> {
  /** The values up to and including this index have been dropped. */
  base: number;
  /** The highest index with a value, or `base` if there is none. */
  last: number;
  /** The index of the first slot in the first chunk. */
  #start: number;
  #pieces: (T | undefined)[][] = [];

  constructor(base: number) {
    this.base = base;
    this.last = base;
    this.#start = base + 1;
  }

  at(index: number): T | undefined {
    if (index <= this.base || index > this.last) return undefined;
    const place = index - this.#start;
    return this.#pieces[place >>> 10]?.[place & (PIECE - 1)];
  }

  set(index: number, value: T): void {
    assert(index > this.base, () => `index ${index} was dropped with all up to ${this.base}`);
    const place = index - this.#start;
    const piece = (this.#pieces[place >>> 10] ??= []);
    piece[place & (PIECE - 1)] = value;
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
    const place = index + 1 - this.#start;
    const whole = place >>> 10;
    if (whole > 0) this.#pieces.splice(0, whole);
    // Skip the slots that are already cleared, so that dropping values one at a time stays cheap.
    const first = whole > 0 ? 0 : this.base + 1 - this.#start;
    const piece = this.#pieces[0] ?? [];
    for (let at = Math.min(place & (PIECE - 1), piece.length) - 1; at >= first; at--) piece[at] = undefined;
    this.#start += whole * PIECE;
    this.base = index;
  }

  /** Drops the values from `index` on. */
  cut(index: number): void {
    if (index > this.last) return;
    if (index <= this.base + 1) return this.clear(this.base);
    const place = index - this.#start;
    this.#pieces.length = Math.min(this.#pieces.length, (place >>> 10) + 1);
    const piece = this.#pieces[place >>> 10];
    if (piece !== undefined) piece.length = Math.min(piece.length, place & (PIECE - 1));
    this.last = index - 1;
  }

  /** Drops everything; the next index is the one after `base`. */
  clear(base: number): void {
    this.#pieces = [];
    this.#start = base + 1;
    this.base = base;
    this.last = base;
  }
}
