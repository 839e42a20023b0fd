// A slotted page, as in a database: a list of items, most of which are packed as records (records.ts) in one buffer.
// The leaves of the store's B+tree and the segments of its history are such pages.
//
// The slots are in the order of the list, and the records in any order, with gaps where deleted ones were. Only
// `Packer` copies records out of a page, and it leaves the gaps behind, so no deleted value reaches a file or a peer.

import { HEADER_BYTES, keyAt, keyLengthAt, NO_BYTES, reader, sizeAt, writer, asPageBytes } from "./records.js";
import type { Keyed, PageBytes, RecordFormat } from "./records.js";

/** The offset of an item's record, or the item itself if it has none. */
export type Slot<T> = number | T;

export class Page<T extends Keyed> {
  readonly slots: Slot<T>[];
  readonly bytes: PageBytes;

  constructor(slots: Slot<T>[] = [], bytes = NO_BYTES) {
    this.slots = slots;
    this.bytes = bytes;
  }

  keyAt(index: number): string {
    const slot = this.slots[index] as Slot<T>;
    return typeof slot === "number" ? keyAt(this.bytes, slot) : slot.key;
  }

  /**
   * Returns an item. A record is decoded into a new object each time. A caller that knows the key saves decoding that.
   */
  itemAt(index: number, format: RecordFormat<T> | null, key = this.keyAt(index)): T {
    const slot = this.slots[index] as Slot<T>;
    return typeof slot === "number" ? (format as RecordFormat<T>).read(key, reader.open(this.bytes, slot)) : slot;
  }

  /** Returns the size of an item's record, or 0 if it has none. */
  sizeAt(index: number): number {
    const slot = this.slots[index];
    return typeof slot === "number" ? sizeAt(this.bytes, slot) : 0;
  }

  hasKeyAt(index: number, key: string): boolean {
    const { bytes } = this;
    const slot = this.slots[index] as Slot<T>;
    if (typeof slot !== "number") return slot.key === key;
    if (keyLengthAt(bytes, slot) !== key.length) return false;
    // Neighbouring keys differ most often at their ends.
    let at = key.length - 1;
    while (at >= 0 && bytes[slot + HEADER_BYTES + at] === key.charCodeAt(at)) at--;
    return at < 0;
  }

  /**
   * Binary search in a sorted page. Returns the key's index, or else the complement (`~`) of the index at which it
   * belongs.
   */
  search(key: string): number {
    const { bytes, slots } = this;
    let low = 0;
    let high = slots.length;
    // These count the leading characters that `key` shares with the keys just below and just above the search range. If
    // both are at least 5, every key in the range shares 5 characters with `key`, so a comparison skips those.
    let lowMatch = 0;
    let highMatch = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const slot = slots[middle] as Slot<T>;
      let match = Math.min(lowMatch, highMatch);
      let order: number;
      if (typeof slot === "number") {
        const start = slot + HEADER_BYTES;
        const length = keyLengthAt(bytes, slot);
        const shorter = Math.min(length, key.length);
        while (match < shorter && bytes[start + match] === key.charCodeAt(match)) match++;
        if (match < shorter) {
          order = (bytes[start + match] as number) - key.charCodeAt(match);
        } else {
          // One key is a prefix of the other, so the shorter one comes first.
          order = length - key.length;
        }
      } else if (slot.key < key) {
        order = -1;
      } else {
        order = slot.key === key ? 0 : 1;
      }

      if (order === 0) return middle;
      if (order < 0) {
        low = middle + 1;
        lowMatch = match;
      } else {
        high = middle;
        highMatch = match;
      }
    }
    return ~low;
  }

  /** Returns the index of the first key that is not smaller than `key`. */
  lowerBound(key: string): number {
    const index = this.search(key);
    return index < 0 ? ~index : index;
  }
}

/**
 * The buffer that all packers share. The packed records grow from its start. The page that is being added is *staged*
 * (copied) at its end, so that its records can be moved with `copyWithin`. Copying them from another buffer would
 * allocate a `subarray` for each record.
 *
 *   | packed records -> |     free     | staged page |
 */
let scratch = NO_BYTES;

/**
 * Joins pages into one whose records are in order and have no gaps. All packers share a buffer, so only the newest is
 * valid.
 */
export class Packer<T extends Keyed> {
  readonly #format: RecordFormat<T> | null;
  readonly #slots: Slot<T>[] = [];
  #length = 0;

  /** With a `format`, objects are encoded as records if they can be. With null, they stay objects. */
  constructor(format: RecordFormat<T> | null) {
    this.#format = format;
  }

  get page(): Page<T> {
    return new Page(this.#slots, scratch.subarray(0, this.#length) as PageBytes);
  }

  /** Appends the items of a page, and encodes those objects that can be records. */
  add({ slots, bytes }: Page<T>): this {
    let stagedAt = this.#stage(bytes);
    for (const slot of slots) {
      if (typeof slot === "number") {
        const size = sizeAt(scratch, stagedAt + slot);
        const target = this.#appendSlot(size);
        scratch.copyWithin(target, stagedAt + slot, stagedAt + slot + size);
        continue;
      }

      const record = writer.encode(slot, this.#format);
      if (record === null) {
        this.#slots.push(slot);
      } else {
        const offset = this.#appendSlot(record.length);
        // `#stage` reserved room only for the page's existing records. Now that `#length` includes this new one, the
        // rest may no longer fit before the staged copy. If so, stage the page again, which grows the buffer.
        if (this.#length + bytes.length > stagedAt) stagedAt = this.#stage(bytes);
        scratch.set(record, offset);
      }
    }
    return this;
  }

  /** Adds a slot for a record of this size, and returns the offset at which the caller must write the record. */
  #appendSlot(size: number): number {
    const offset = this.#length;
    this.#slots.push(offset);
    this.#length += size;
    return offset;
  }

  /** Copies a page to the end of the buffer, with room for all its records before it, and returns its offset. */
  #stage(bytes: Uint8Array): number {
    const needed = this.#length + 2 * bytes.length;
    if (needed > scratch.length) {
      const grown = asPageBytes(new Uint8Array(2 * needed));
      grown.set(scratch);
      scratch = grown;
    }
    scratch.set(bytes, scratch.length - bytes.length);
    return scratch.length - bytes.length;
  }
}
