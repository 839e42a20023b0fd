// Remembers how many keys the recent ranges at earlier revisions had, for past-keys.ts.
//
// etcd's response to a page has the count of the whole rest of the list. Counting that at an earlier revision visits
// every key that has changed, so a list in pages would take quadratic time. But the past does not change: a page's
// count is that of an earlier page, minus the keys between their starts.
//
// An entry is a few numbers and two keys, so nothing here keeps the store's or the history's memory alive.

import type { ByteString } from "../../etcd-commands.js";

/** At `revision`, the range [from, to) had `count` keys. */
export interface KnownCount {
  readonly revision: number;
  readonly from: ByteString;
  readonly to: ByteString;
  readonly count: number;
}

/** With usual keys, this is room for the latest page of over 1,000 concurrent lists. */
export const MAX_KNOWN_BYTES = 256 << 10;
/** The estimated memory of an entry, apart from its keys. */
const ENTRY_BYTES = 100;

const bytesOf = ({ from, to }: KnownCount): number => ENTRY_BYTES + from.length + to.length;

export class KnownCounts {
  bytes = 0;
  /** Oldest first. */
  readonly #entries: KnownCount[] = [];

  /** Adds an entry, and evicts the oldest ones beyond the limit. */
  add(entry: KnownCount): void {
    this.#entries.push(entry);
    this.bytes += bytesOf(entry);
    while (this.bytes > MAX_KNOWN_BYTES) this.bytes -= bytesOf(this.#entries.shift() as KnownCount);
  }

  /** Returns the smallest known range that has the same revision and end, and begins at or before `from`. */
  nearest(revision: number, from: ByteString, to: ByteString): KnownCount | undefined {
    let nearest: KnownCount | undefined;
    for (const entry of this.#entries) {
      const contains = entry.revision === revision && entry.to === to && entry.from <= from;
      if (contains && (nearest === undefined || entry.from > nearest.from)) nearest = entry;
    }
    return nearest;
  }
}
