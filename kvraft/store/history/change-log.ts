// The storage of the store's history (history.ts): a sequence of undo records, each a key's state before a change,
// addressed by position. The records lie in segments of 128. A full segment can be packed into one buffer
// (tree/page.ts), so that a long history does not burden the garbage collector.

import { ChunkedArray } from "../../../runtime/index.js";
import { utf16LengthOf } from "../../keys.js";
import { ITEM_RECORD } from "../items/item-record.js";
import { costOf, offHeapBytesOf, sizeOf, surchargeOf, type Item } from "../items/items.js";
import { beforeAppend, type StoredValue } from "../items/stored-value.js";
import { Packer, Page } from "../tree/page.js";
import { allocate, reader, type RecordFormat, type RecordReader, type RecordWriter } from "../tree/records.js";

/**
 * The undo record of one change: a key as it was just before a revision changed it. A revision has one for each key
 * that it changed. Where the history speaks of a change, it means this record.
 */
export interface Past {
  readonly revision: number;
  readonly key: string;
  /** The previous item, or null if the key was absent. */
  readonly before: Item | null;
  /**
   * The offset at which an append added its text, which is the old text's length. It is -1 (`WHOLE_VALUE`) if `before`
   * holds the whole old value, as it does for any other change.
   *
   * With an offset, `before` has an empty value of size 0, and `itemBeforeAppend` recovers the old text from a later
   * value of the key. A snapshot saves only the offset, so this way a record is the same before and after a restore.
   */
  readonly appendedAt: number;
  /** The estimated memory of this record. */
  readonly bytes: number;
}

/** The `appendedAt` of a record that holds the whole old value. */
export const WHOLE_VALUE = -1;

/** Whether a record with this `appendedAt` holds only the old text's length. */
export const isAppend = (appendedAt: number): boolean => appendedAt >= 0;

/** The estimated memory of a record, apart from its key and its item. */
const PAST_BYTES = 100;

/** Builds the undo record of a change. `item` is the key's item before the change, or null if the key was absent. */
export function pastOf(revision: number, key: string, item: Item | null, appendedAt = WHOLE_VALUE): Past {
  const dropsValue = item !== null && isAppend(appendedAt);
  const before = dropsValue ? { ...item, value: "", bytes: 0 } : item;

  // Cluster version 1 measured a key by its UTF-16 length. The size must stay the same, because it decides how many
  // records a snapshot of that version holds.
  if (before === null) return { revision, key, before, appendedAt, bytes: PAST_BYTES + 2 * utf16LengthOf(key) };
  const bytes = PAST_BYTES + costOf(before) + surchargeOf(before.value, before.bytes);
  return { revision, key, before, appendedAt, bytes };
}

/** Returns the whole item from before an append. `laterText` is the key's value after it, or after further appends. */
export function itemBeforeAppend(before: Item, appendedAt: number, laterText: StoredValue): Item {
  const value = beforeAppend(laterText, appendedAt);
  return { ...before, value, bytes: sizeOf(value) };
}

/** What compaction needs to know of a change. It is cheaper to read than the change. */
export interface Summary {
  readonly revision: number;
  readonly bytes: number;
  /** The part of `bytes` that never lies on V8's heap, whether the change is packed or not: a long value's buffer. */
  readonly offHeapBytes: number;
}

export function summaryOf({ revision, bytes, before }: Past): Summary {
  const offHeapBytes = before === null ? 0 : offHeapBytesOf(before.value, before.bytes);
  return { revision, bytes, offHeapBytes };
}

function readSummary(input: RecordReader): Summary {
  return { revision: input.number(), bytes: input.number(), offHeapBytes: input.number() };
}

/** The encoding of a change in a packed segment: its summary, and unless the key was absent, the previous item. */
const PAST_RECORD: RecordFormat<Past> = {
  fits: ({ before }: Past): boolean => before === null || ITEM_RECORD.fits(before),
  write(past: Past, output: RecordWriter): void {
    const { revision, bytes, offHeapBytes } = summaryOf(past);
    output.number(revision);
    output.number(bytes);
    output.number(offHeapBytes);
    if (past.before === null) return;
    // The encoding has no negative numbers, so -1 is stored as 0.
    output.number(past.appendedAt + 1);
    ITEM_RECORD.write(past.before, output);
  },
  read(key: string, input: RecordReader): Past {
    const { revision, bytes } = readSummary(input);
    if (input.bytesLeft === 0) return { revision, key, before: null, appendedAt: WHOLE_VALUE, bytes };
    const appendedAt = input.number() - 1;
    return { revision, key, before: ITEM_RECORD.read(key, input), appendedAt, bytes };
  },
};

const SEGMENT_CHANGES = 128;
/** Takes the place of a dropped change, so that a long value is freed before the rest of its segment. */
const DROPPED = pastOf(0, "", null);

const segmentOf = (position: number): number => Math.floor(position / SEGMENT_CHANGES);

function summaryIn({ slots, bytes }: Page<Past>, position: number): Summary {
  const slot = slots[position % SEGMENT_CHANGES] as number | Past;
  return typeof slot === "number" ? readSummary(reader.open(bytes, slot)) : summaryOf(slot);
}

/** An immutable view of consecutive changes. A change is decoded each time it is read. */
export class PastChanges implements Iterable<Past> {
  readonly length: number;
  readonly #segments: readonly Page<Past>[];
  /** The index of the first change in the first segment. */
  readonly #start: number;

  constructor(segments: readonly Page<Past>[] = [], start = 0, length = 0) {
    this.#segments = segments;
    this.#start = start;
    this.length = length;
  }

  at(index: number): Past {
    const position = this.#start + index;
    return (this.#segments[segmentOf(position)] as Page<Past>).itemAt(position % SEGMENT_CHANGES, PAST_RECORD);
  }

  keyAt(index: number): string {
    const position = this.#start + index;
    return (this.#segments[segmentOf(position)] as Page<Past>).keyAt(position % SEGMENT_CHANGES);
  }

  /** Like `at(index).revision`, without decoding the change's item. */
  revisionAt(index: number): number {
    const position = this.#start + index;
    return summaryIn(this.#segments[segmentOf(position)] as Page<Past>, position).revision;
  }

  slice(start: number): PastChanges {
    return new PastChanges(this.#segments, this.#start + start, this.length - start);
  }

  *[Symbol.iterator](): Generator<Past> {
    for (let index = 0; index < this.length; index++) yield this.at(index);
  }
}

export class ChangeLog {
  /** The changes up to and including this position have been dropped. */
  base = 0;
  /** The highest position that is set or reserved, or `base` if there is none. */
  last = 0;
  /**
   * The segments by number. A segment's slot holds either the change itself, or the offset of the packed change in the
   * segment's buffer.
   */
  readonly #segments = new ChunkedArray<Page<Past>>(/* the index before the first */ -1);
  /** The only segment that no `PastChanges` shares, and whose slots may therefore be overwritten. */
  #unshared: Page<Past> | undefined;

  /** Whether a position has its change. A reserved one has none until it is set. */
  has(position: number): boolean {
    return this.#segments.at(segmentOf(position))?.slots[position % SEGMENT_CHANGES] !== undefined;
  }

  at(position: number): Past {
    return this.#segmentAt(position).itemAt(position % SEGMENT_CHANGES, PAST_RECORD);
  }

  keyAt(position: number): string {
    return this.#segmentAt(position).keyAt(position % SEGMENT_CHANGES);
  }

  summaryAt(position: number): Summary {
    return summaryIn(this.#segmentAt(position), position);
  }

  /**
   * Sets a position that has no change yet. No `PastChanges` covers such a position, so the segment needs no copy. If
   * this fills the segment and `packs` is true, the segment is packed.
   */
  set(position: number, past: Past, packs: boolean): void {
    this.last = Math.max(this.last, position);
    const segmentNumber = segmentOf(position);
    if (this.#segments.at(segmentNumber) === undefined) this.#segments.set(segmentNumber, new Page());

    const segment = this.#segmentAt(position);
    const slots: (Past | number | undefined)[] = segment.slots;
    slots[position % SEGMENT_CHANGES] = past;
    if (packs && slots.length === SEGMENT_CHANGES && !slots.includes(undefined)) {
      this.#segments.set(segmentNumber, packed(segment));
    }
  }

  /** Overwrites a change. The segment is copied first if a `PastChanges` may share it. */
  replace(position: number, past: Past): void {
    let segment = this.#segmentAt(position);
    if (segment !== this.#unshared) {
      segment = this.#unshared = new Page(segment.slots.slice(), segment.bytes);
      this.#segments.set(segmentOf(position), segment);
    }
    segment.slots[position % SEGMENT_CHANGES] = past;
  }

  /** Drops the oldest change. A packed change stays in its buffer until the whole segment is dropped. */
  dropFirst(): void {
    this.base++;
    const position = this.base;
    const index = position % SEGMENT_CHANGES;
    if (index === SEGMENT_CHANGES - 1) {
      this.#segments.drop(segmentOf(position));
      this.#unshared = undefined;
    } else if (typeof this.#segmentAt(position).slots[index] !== "number") {
      this.replace(position, DROPPED);
    }
  }

  clear(): void {
    this.base = this.last;
    // The emptied array must start at the segment of the next position, so it gets the number before that.
    this.#segments.clear(segmentOf(this.last + 1) - 1);
    this.#unshared = undefined;
  }

  /** Returns the changes from `position` on, all of which must be set. */
  from(position: number): PastChanges {
    this.#unshared = undefined;
    // Unlike an array's `slice`, this one includes its end.
    const segments = this.#segments.slice(segmentOf(position), segmentOf(this.last)) as Page<Past>[];
    return new PastChanges(segments, position % SEGMENT_CHANGES, this.last + 1 - position);
  }

  #segmentAt(position: number): Page<Past> {
    return this.#segments.at(segmentOf(position)) as Page<Past>;
  }
}

function packed(segment: Page<Past>): Page<Past> {
  const { slots, bytes } = new Packer(PAST_RECORD).add(segment).page;
  // The packer's bytes lie in a scratch buffer that it reuses, so the segment needs a copy.
  const own = allocate(bytes.length);
  own.set(bytes);
  return new Page(slots, own);
}
