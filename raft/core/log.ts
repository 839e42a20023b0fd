import { assert, bisect, ChunkedArray } from "../../runtime/index.js";
import { lengthOf, pagedOut } from "../../consensus/core/index.js";
import type { Entry, EntryType } from "./messages.js";

/** The approximate size of an entry's header in a message or a file. */
export const ENTRY_OVERHEAD_BYTES = 12;

/**
 * The log (§5.3) after a snapshot (§7): entries lastIncludedIndex+1 .. lastIndex.
 *
 *     1 .. lastIncludedIndex | lastIncludedIndex+1 ........ lastIndex
 *         in the snapshot    |             entries
 *
 * Terms never decrease along a log (a leader appends only in its own, newest term), so terms are found by binary
 * search.
 */
export class RaftLog {
  /** The entries by log index. Its `cut` removes a suffix, and its `drop` a prefix. */
  readonly #entries: ChunkedArray<Entry>;
  #lastIncludedTerm: number;

  constructor(lastIncludedIndex = 0, lastIncludedTerm = 0, entries: readonly Entry[] = []) {
    this.#entries = new ChunkedArray(lastIncludedIndex);
    this.#lastIncludedTerm = lastIncludedTerm;
    this.append(entries);
  }

  get lastIncludedIndex(): number {
    return this.#entries.base;
  }

  get lastIncludedTerm(): number {
    return this.#lastIncludedTerm;
  }

  get lastIndex(): number {
    return this.#entries.last;
  }

  get lastTerm(): number {
    return this.#entries.at(this.#entries.last)?.term ?? this.#lastIncludedTerm;
  }

  /** The term of the entry at `index`, or undefined if it is before the snapshot's last entry or beyond the log. */
  termAt(index: number): number | undefined {
    return index === this.#entries.base ? this.#lastIncludedTerm : this.#entries.at(index)?.term;
  }

  typeAt(index: number): EntryType | undefined {
    return this.#entries.at(index)?.type;
  }

  sizeAt(index: number): number {
    const entry = this.#entries.at(index);
    return entry === undefined ? 0 : lengthOf(entry);
  }

  /** @internal Drops the data of this entry from memory. It can be read back from disk. */
  pageOut(index: number): void {
    this.#entries.set(index, pagedOut(this.entryAt(index)));
  }

  entryAt(index: number): Entry {
    const entry = this.#entries.at(index);
    assert(entry !== undefined, () => `no entry ${index} in log ${this.lastIncludedIndex + 1}..${this.lastIndex}`);
    return entry;
  }

  append(entries: readonly Entry[]): void {
    let term = this.lastTerm;
    let index = this.lastIndex;
    for (const entry of entries) {
      index++;
      assert(entry.term >= term, () => `entry ${index} has term ${entry.term} after term ${term}`);
      term = entry.term;
      this.#entries.set(index, entry);
    }
  }

  /** Drops the entries from `index` on. */
  truncateFrom(index: number): void {
    assert(index > this.lastIncludedIndex, () => `truncation at ${index} inside the snapshot`);
    this.#entries.cut(index);
  }

  /** Drops the entries up to `index`, which a snapshot now holds. */
  compactTo(index: number): void {
    const term = this.termAt(index);
    assert(term !== undefined, () => `compaction at ${index} outside the log`);
    this.#entries.drop(index);
    this.#lastIncludedTerm = term;
  }

  /** Discards all entries and restarts the log after an installed snapshot. */
  reset(lastIncludedIndex: number, lastIncludedTerm: number): void {
    this.#entries.clear(lastIncludedIndex);
    this.#lastIncludedTerm = lastIncludedTerm;
  }

  /** Returns the entries `from` to `to` inclusive, limited to `maxBytes` but at least one. */
  slice(from: number, to: number, maxBytes: number): readonly Entry[] {
    // Fast path for the usual append, which carries only the newest entry.
    if (from === to && to === this.lastIndex) return [this.entryAt(from)];

    // `end` stops at the first entry that is left out.
    let bytes = 0;
    let end = from;
    for (; end <= Math.min(to, this.lastIndex); end++) {
      bytes += lengthOf(this.entryAt(end)) + ENTRY_OVERHEAD_BYTES;
      if (bytes > maxBytes && end > from) break;
    }
    // Unlike an array's `slice`, this one includes its upper bound.
    return this.#entries.slice(from, end - 1) as Entry[];
  }

  /**
   * The last index up to `limit` whose term is at most `term`, not below the snapshot's end. Both sides of a failed
   * append use it (§5.3): entries above it cannot match, because terms only grow along a log. So each rejection skips
   * whole terms.
   *
   *     index      1  2  3  4  5  6  7  8  9
   *     leader     1  1  1  5  5  5  5  5  5     1. "Does your entry 9 have term 5?"
   *     follower   1  1  1  2  2  2  3  3        2. No. Its last entry with a term up to 5 is (8, term 3).
   *                      ^                       3. The leader's last entry up to there with a term up to 3 is entry 3:
   *                      they agree up to here      the next append follows that one, and matches.
   */
  lastIndexWithTermAtMost(limit: number, term: number): number {
    const first = this.lastIncludedIndex + 1;
    const last = Math.max(this.lastIncludedIndex, Math.min(limit, this.lastIndex));
    // `bisect` returns the first of these indexes that has a higher term, or `last + 1` if none has.
    const firstHigher = bisect(first, last + 1, (index) => (this.termAt(index) as number) > term);
    return firstHigher - 1;
  }

  /** The election restriction (§5.4.1): whether a log with this last entry is at least as up-to-date as this log. */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm !== this.lastTerm ? lastTerm > this.lastTerm : lastIndex >= this.lastIndex;
  }
}
