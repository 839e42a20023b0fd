// A view of the keys that the earlier steps of an etcd transaction have neither put nor deleted. With it, the dry run
// (txn-dry-run.ts) predicts what later steps will read, without changing the store.

import { bisect } from "../../../runtime/index.js";
import type { ByteString } from "../../etcd-commands.js";
import type { Item } from "../items/items.js";
import type { Keys } from "./ranges.js";

type Range = readonly [from: ByteString, to: ByteString];
const RangeAt = { from: 0, to: 1 } as const;

/** This sorts after every byte string. */
const END = "\u0100";

export class UntouchedKeys implements Keys {
  readonly #keys: Keys;
  readonly #onSeek: () => void;
  /** The touched ranges, sorted and disjoint. */
  readonly #touched: Range[] = [];

  /**
   * A read skips a touched range by seeking to its end. It then calls `onSeek`, so that the caller can count the work.
   */
  constructor(keys: Keys, onSeek: () => void) {
    this.#keys = keys;
    this.#onSeek = onSeek;
  }

  /** Hides the keys in [from, to). An empty `to` means unbounded. */
  touch(from: ByteString, to: ByteString): void {
    let start = from;
    let end = to || END;
    if (end <= start) return;

    // Merge the new range with the touched ranges that it overlaps.
    const first = this.#firstEndingAfter(from);
    let overlapped = 0;
    for (; first + overlapped < this.#touched.length; overlapped++) {
      const range = this.#touched[first + overlapped] as Range;
      if (range[RangeAt.from] > end) break;
      if (range[RangeAt.from] < start) start = range[RangeAt.from];
      if (range[RangeAt.to] > end) end = range[RangeAt.to];
    }
    this.#touched.splice(first, overlapped, [start, end]);
  }

  isTouched(key: ByteString): boolean {
    const range = this.#touched[this.#firstEndingAfter(key)];
    return range !== undefined && range[RangeAt.from] <= key;
  }

  get(key: ByteString): Item | undefined {
    return this.isTouched(key) ? undefined : this.#keys.get(key);
  }

  *from(key: ByteString): Generator<Item | null> {
    for (const [start, end] of this.#untouchedIn(key, END)) {
      for (const item of this.#keys.from(start)) {
        if (item !== null && item.key >= end) break;
        yield item;
      }
    }
  }

  countIn(from: ByteString, to: ByteString): number {
    let count = 0;
    for (const range of this.#untouchedIn(from, to || END)) count += this.#keys.countIn(...range);
    return count;
  }

  *#untouchedIn(from: ByteString, to: ByteString): Generator<Range> {
    let start = from;
    for (let at = this.#firstEndingAfter(from); start < to; at++) {
      const range = this.#touched[at];
      if (range === undefined || range[RangeAt.from] >= to) {
        yield [start, to];
        return;
      }

      if (start < range[RangeAt.from]) yield [start, range[RangeAt.from]];
      this.#onSeek();
      start = range[RangeAt.to];
    }
  }

  #firstEndingAfter(key: ByteString): number {
    return bisect(0, this.#touched.length, (at) => (this.#touched[at] as Range)[RangeAt.to] > key);
  }
}
