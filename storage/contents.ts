// The state that a series of storage writes adds up to, and its encoded size. The in-memory Persister keeps whole
// entries here, recovery rebuilds the log here, and the storage on disk keeps only each entry's size.

import { assert, ChunkedArray, isBytes } from "../runtime/index.js";
import { PagedBytes } from "./paging.js";
import { type Packed, type Row, type StorageWrite } from "./types.js";

const sizeOfNumber = (value: number): number =>
  value < 128 ? 1 : value < 256 ? 2 : value < 65_536 ? 3 : value < 2 ** 32 ? 5 : 9;

export const sizeOfBytes = ({ length }: { readonly length: number }): number =>
  length + (length < 256 ? 2 : length < 65_536 ? 3 : 5);

/** Returns the encoded size of plain data: exact for numbers and bytes, approximate for strings. */
export function sizeOf(field: unknown): number {
  if (typeof field === "number") return sizeOfNumber(field);
  if (isBytes(field)) return sizeOfBytes(field);
  if (typeof field === "string") return field.length + 2;
  if (typeof field !== "object" || field === null) return 1;
  if (field instanceof PagedBytes) return sizeOfBytes(field);
  let size = 1;
  for (const item of Array.isArray(field) ? (field as unknown[]) : Object.entries(field)) size += sizeOf(item);
  return size;
}

export const sizeOfRow = (row: Row | Packed): number => ("toRow" in row ? row.size : sizeOf(row));

/**
 * Tracks the hard state and the entries that result from the writes so far. `keep` selects what is retained of each
 * entry, such as the entry itself or only its size.
 */
export class Contents<T> {
  /** The hard state, such as term and vote. A row is a stored tuple: this one, or a log entry. */
  hardState: Row | null = null;
  /** The highest index ever written or covered by an installed snapshot. Truncation does not lower it. */
  lastIndex = 0;
  #bytes = 0;
  readonly #entries: ChunkedArray<T>;
  readonly #keep: (row: Row | Packed) => T;
  readonly #sizeOf: (kept: T) => number;

  constructor(keep: (row: Row | Packed) => T, sizeIn: (kept: T) => number, snapshotIndex = 0) {
    this.#keep = keep;
    this.#sizeOf = sizeIn;
    this.#entries = new ChunkedArray(snapshotIndex);
  }

  /** The entries from the first index after the snapshot. */
  get entries(): readonly (T | undefined)[] {
    return this.#entries.slice(1, Infinity);
  }

  /** The encoded size of the hard state and the entries. */
  get bytes(): number {
    return this.#bytes + sizeOf(this.hardState);
  }

  /**
   * Applies a write and returns the size of its new entries.
   * @throws InvariantError if its snapshot is not newer than the current one, or is this server's own (not
   * `isInstalled`) and ahead of the stored entries.
   */
  note({ hardState, snapshot, isInstalled, truncateFrom, firstIndex, entries: rows }: StorageWrite): number {
    const { base, last } = this.#entries;
    if (hardState !== null) this.hardState = hardState;
    if (snapshot !== null) {
      const { index } = snapshot;
      assert(index > base, () => `snapshot at ${index} would replace the one at ${base}`);
      assert(isInstalled || index <= this.lastIndex, () => `snapshot at ${index} is ahead of the stored rows`);
      for (let at = base + 1; at <= Math.min(index, last); at++) this.#forget(at);
      this.#entries.drop(index);
      this.lastIndex = Math.max(this.lastIndex, index);
    }
    if (truncateFrom > 0) {
      for (let at = truncateFrom; at <= last; at++) this.#forget(at);
      this.#entries.cut(truncateFrom);
    }
    let added = 0;
    let at = firstIndex;
    for (const row of rows) {
      // Replay also encounters entries that the snapshot already covers. Skip them.
      if (row !== undefined && at > this.#entries.base) {
        if (at <= last) this.#forget(at);
        const kept = this.#keep(row);
        this.#entries.set(at, kept);
        added += this.#sizeOf(kept);
      }
      at++;
    }
    this.#bytes += added;
    this.lastIndex = Math.max(this.lastIndex, firstIndex + rows.length - 1);
    return added;
  }

  #forget(index: number): void {
    const row = this.#entries.at(index);
    if (row !== undefined) this.#bytes -= this.#sizeOf(row);
  }
}
