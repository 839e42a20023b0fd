// The recent changes of a store, so that watches can resume and reads can see an earlier revision.
//
// The history is an undo log: it holds each key's state before a change. The state after is in the key's next change or
// in the store. The log is in the order of revisions, and a second index lists the changes of each key. That index is
// built only when a read needs it, so plain writes do not pay for it; reads of the last few changes scan the log
// instead.
//
// A *position* numbers the changes in the undo log, from 1 on, and a `Past` is the record of one change. For example:
//
//   position   1          2          3
//   revision   7          8          8
//   record     a: absent  a: "x"     b: "y"      the index by key: a -> [1, 2], b -> [3]
//
// To read key a at revision 7, find its first change after that revision, at position 2. The value before it was "x".
// If a key has no later change, the read gets the key's present item from the store, through `getPresent`.
//
// To *compact* is to drop the oldest changes. That happens when the history exceeds its limit of bytes (`add`, `trim`),
// and after etcd's Compact (`release`).
//
// Records that are slow to build can be *deferred*: their positions are reserved at once, and filled later. That is
// done for a large *bulk delete*, which removes many keys at once, and for the history in a snapshot, which a restore
// may leave encoded, chunk by chunk.
//
// `charge` reports CPU work to the meter that tells a long operation when to pause.

import { bisect, charge, KeyMap, KeySet, mustPause, type Steps } from "../../../runtime/index.js";
import { isVersion1Key, prefixEnd } from "../../keys.js";
import { upgradedKey } from "../old/keys.js";
import { ChangeIndex, firstFrom, type FrozenIndex } from "./change-index.js";
import {
  ChangeLog,
  isAppend,
  itemBeforeAppend,
  pastOf,
  summaryOf,
  type Past,
  type PastChanges,
  type Summary,
} from "./change-log.js";
import type { Item, Lookup } from "../items/items.js";

/**
 * A key's full text after a run of appends, and the position of the change that ends the run. Earlier values are its
 * prefixes.
 */
interface WholeText {
  readonly position: number;
  readonly value: Item["value"];
}

/**
 * The positions from `next` to `last` are reserved for a bulk delete or a snapshot's chunk, and have no records yet.
 */
interface Reserved {
  /** The revision of a bulk delete. It is undefined for a chunk, which spans many revisions. */
  readonly revision: number | undefined;
  /** Builds the record for the position `next`. */
  readonly takeNext: () => Past;
  /** The size that the reservation adds to `History.bytes` until all its records are built. */
  readonly estimatedBytes: number;
  next: number;
  readonly last: number;
}

/** The latest changes, which later writes and compactions do not affect. */
export interface IndexedChanges {
  readonly changes: PastChanges;
  /** The position in the undo log of `changes.at(0)`. */
  readonly firstPosition: number;
  /** It also has earlier changes than `changes` does. */
  readonly byKey: FrozenIndex | undefined;
}

/** The result of a search that has found no change. Positions start at 1. */
const NO_POSITION = 0;

const isBulkDelete = ({ revision }: Reserved): boolean => revision !== undefined;

// The first five constants tune only the speed of reads: when they scan the undo log, and when they use the index.

/** A read of up to this many recent changes scans the undo log, which is faster than building the index by key. */
const MAX_SCAN = 128;
/**
 * A read scans the undo log, instead of using the index by key, if that visits at most this many changes per matching
 * key.
 */
const SCAN_PER_KEY = 8;
/**
 * A read by prefix scans the undo log until this many changes in a row do not match, and then considers the index by
 * key.
 */
const MAX_GAP = 8;
/** Scanning this many records costs one unit of the work meter, which is about the time of visiting one key. */
const RECORDS_PER_WORK_UNIT = 8;
/** A read by prefix queries the index by key for at least this many positions of the undo log at a time. */
const MIN_WINDOW = 32_768;
/** If one write compacts more changes than this, the index is dropped instead of updated. */
const MAX_INDEX_UPDATES = 4096;
/** One write compacts at most this many changes. If the limit was lowered a lot, the following writes do the rest. */
const MAX_COMPACTED = 65_536;
/**
 * A history of up to this size, which is the default limit, keeps its changes as objects instead of packing them into
 * buffers. That makes puts faster, and the objects are too few to cause a pause of the garbage collector.
 */
export const MAX_UNPACKED_BYTES = 16 << 20;

export class History {
  readonly #changes = new ChangeLog();
  #bytes = 0;
  #offHeapBytes = 0;
  /** The reservations, oldest first. */
  #reserved: Reserved[] = [];
  /** The limit of bytes that the caller has passed most recently. */
  #maxBytes = Infinity;
  #byKey = new ChangeIndex();
  /** The index by key covers the undo log up to this position. */
  #indexedTo = 0;
  /** The oldest revision that has not been compacted. The history holds all changes from it on. */
  oldest = 1;
  /** A statistic for tests and benchmarks: how many log positions and index entries the reads have visited. */
  steps = 0;

  get bytes(): number {
    return this.#reserved.reduce((sum, { estimatedBytes }) => sum + estimatedBytes, this.#bytes);
  }

  get offHeapBytes(): number {
    return this.#offHeapBytes;
  }

  /**
   * Appends a change, and compacts the oldest changes beyond `maxBytes`.
   *
   * Only a history with a high limit is packed. During a restore the limit is raised for a while, so the restore also
   * passes the normal limit, as `usualBytes`.
   */
  add(past: Past, maxBytes: number, usualBytes = maxBytes): void {
    charge(1);
    const packs = usualBytes > MAX_UNPACKED_BYTES || this.#bytes > MAX_UNPACKED_BYTES;
    this.#changes.set(this.#changes.last + 1, past, packs);
    this.#addToSize(summaryOf(past), 1);
    this.#maxBytes = maxBytes;
    this.#compactToLimit();
  }

  #addToSize({ bytes, offHeapBytes }: Summary, sign: 1 | -1): void {
    this.#bytes += sign * bytes;
    this.#offHeapBytes += sign * offHeapBytes;
  }

  // ---- deferred records ---------------------------------------------------------------------------------------------

  /**
   * Adds the deletes of exactly `count` items in O(1). Their records are built, and count as bytes, when `fill` or a
   * read gets to them.
   */
  reserve(revision: number, items: Iterator<Item>, count: number, maxBytes: number): void {
    const takeNext = (): Past => {
      const item = items.next().value as Item;
      return pastOf(revision, item.key, item);
    };
    this.#reserve({ revision, takeNext, estimatedBytes: 0 }, count, maxBytes);
  }

  /** Like `reserve`, for exactly `count` changes of a snapshot, which `undoRecords` decodes. */
  reserveSaved(undoRecords: Iterator<Past>, count: number, estimatedBytes: number, maxBytes: number): void {
    this.#reserve(
      { revision: undefined, takeNext: () => undoRecords.next().value as Past, estimatedBytes },
      count,
      maxBytes,
    );
  }

  #reserve(changes: Omit<Reserved, "next" | "last">, count: number, maxBytes: number): void {
    const { last } = this.#changes;
    this.#reserved.push({ ...changes, next: last + 1, last: last + count });
    this.#changes.last += count;
    this.#maxBytes = maxBytes;
  }

  /**
   * Builds up to `count` records of bulk deletes, and compacts to make room for them. Returns whether more are left.
   */
  fill(count: number): boolean {
    const first = this.#reserved.find(isBulkDelete);
    if (first !== undefined) this.#fillTo(first, first.next + count - 1);
    this.#compactToLimit();
    return this.#reserved.some(isBulkDelete);
  }

  /** Decodes one chunk of `reserveSaved`, and compacts to make room for it. Returns false if none was left. */
  decodeSaved(): boolean {
    const first = this.#reserved.find((reserved) => !isBulkDelete(reserved));
    if (first === undefined) return false;
    this.#fillTo(first, first.last);
    this.#compactToLimit();
    return true;
  }

  /** Builds the records of a reservation up to and including `position`. */
  #fillTo(reserved: Reserved, position: number): void {
    for (const end = Math.min(position, reserved.last); reserved.next <= end; reserved.next++) {
      charge(1);
      const past = reserved.takeNext();
      // A snapshot's chunks stay unpacked, because a restore defers only about `MAX_UNPACKED_BYTES` of them.
      const packs = isBulkDelete(reserved) && this.#maxBytes > MAX_UNPACKED_BYTES;
      this.#changes.set(reserved.next, past, packs);
      this.#addToSize(summaryOf(past), 1);
    }
    if (reserved.next > reserved.last) this.#reserved = this.#reserved.filter((other) => other !== reserved);
  }

  /** Builds all reserved records from `position` on. */
  #fillFrom(position: number): void {
    for (const reserved of this.#reserved) if (reserved.last >= position) this.#fillTo(reserved, reserved.last);
  }

  #reservationOf(position: number): Reserved {
    return this.#reserved.find(({ last }) => last >= position) as Reserved;
  }

  // ---- compaction ---------------------------------------------------------------------------------------------------

  /** Compacts the oldest changes beyond `maxBytes`. */
  trim(maxBytes: number): void {
    this.#maxBytes = maxBytes;
    this.#compactToLimit();
  }

  /**
   * Frees memory after etcd's Compact: compacts up to `count` changes from before `revision`, but stops once the
   * history is down to `minBytes`. Returns whether more may be left.
   */
  release(revision: number, minBytes: number, count: number): boolean {
    for (let left = count; left > 0; left--) {
      if (this.#bytes <= minBytes || this.#summaryAt(this.#changes.base + 1).revision >= revision) return false;
      this.#compactFirst();
    }
    return true;
  }

  #compactToLimit(): void {
    for (let count = 0; this.#bytes > this.#maxBytes && count < MAX_COMPACTED; count++) {
      if (count === MAX_INDEX_UPDATES) this.#dropIndex();
      this.#compactFirst();
    }
  }

  #compactFirst(): void {
    const position = this.#changes.base + 1;
    const summary = this.#summaryAt(position);
    this.#addToSize(summary, -1);
    this.oldest = summary.revision + 1;
    if (position <= this.#indexedTo) this.#byKey.dropChange(this.#changes.keyAt(position));
    this.#changes.dropFirst();
  }

  /** Compacts everything, in one step. `revision` is the store's newest. */
  clear(revision: number): void {
    this.oldest = revision + 1;
    if (this.#bytes === 0 && this.#reserved.length === 0) return;
    this.#reserved = [];
    this.#changes.clear();
    this.#bytes = this.#offHeapBytes = 0;
    this.#dropIndex();
  }

  // ---- single records -----------------------------------------------------------------------------------------------

  /**
   * Converts the keys to their stored form in cluster version 2 (../old/keys.ts). A record is replaced and not
   * modified, because a snapshot may share it.
   */
  *upgrade(): Steps {
    for (let position = this.#changes.base + 1; position <= this.#changes.last; position++) {
      if (mustPause()) yield;
      charge(1);
      const old = this.#at(position);
      if (!isVersion1Key(old.key)) continue;
      const key = upgradedKey(old.key);
      const past = pastOf(old.revision, key, old.before && { ...old.before, key }, old.appendedAt);
      this.#changes.replace(position, past);
      this.#bytes += past.bytes - old.bytes;
      this.#dropIndex();
    }
  }

  #at(position: number): Past {
    return this.#changes.at(this.#prepareRead(position));
  }

  #keyAt(position: number): string {
    return this.#changes.keyAt(this.#prepareRead(position));
  }

  #summaryAt(position: number): Summary {
    return this.#changes.summaryAt(this.#prepareRead(position));
  }

  /** Prepares a position for reading, and returns it. If the position is only reserved, this builds its record. */
  #prepareRead(position: number): number {
    // The work meter takes only whole units, so one position in every few pays for the others.
    if (position % RECORDS_PER_WORK_UNIT === 0) charge(1);
    if (this.#reserved.length > 0 && !this.#changes.has(position)) {
      this.#fillTo(this.#reservationOf(position), position);
    }
    return position;
  }

  // ---- the index by key ---------------------------------------------------------------------------------------------

  #dropIndex(): void {
    if (this.#byKey.size > 0) this.#byKey = new ChangeIndex();
    this.#indexedTo = 0;
  }

  /**
   * Returns how many changes `index` has yet to add, before a read of those from `revision` on can use it. That is 0 if
   * the read needs no index: it is so recent that it scans the log, or so old that it fails.
   */
  countUnindexedFrom(revision: number): number {
    // Undoing the changes from `oldest` on leads back to the state at `oldest - 1`. Nothing earlier can be read.
    const isCompacted = revision < this.oldest - 1;
    if (isCompacted || this.#isRecent(this.#positionOf(revision))) return 0;

    const { base, last } = this.#changes;
    return last - Math.max(base, this.#indexedTo);
  }

  /** Adds up to `count` further changes to the index by key. Returns whether more are left. */
  index(count = Infinity): boolean {
    const { base, last } = this.#changes;
    const first = Math.max(base, this.#indexedTo) + 1;
    const end = Math.min(last, first + count - 1);
    for (let position = first; position <= end; position++) this.#byKey.addChange(this.#keyAt(position), position);
    this.#indexedTo = end;
    return end < last;
  }

  /** Whether so few changes follow `position` that a read scans them instead of using the index. */
  #isRecent(position: number): boolean {
    return this.#changes.last - position < MAX_SCAN;
  }

  /** Returns the position of the first change from `revision` on, which may be the one after the last. */
  #positionOf(revision: number): number {
    const { base, last } = this.#changes;
    return bisect(base + 1, last + 1, (position) => this.#revisionAt(position) >= revision);
  }

  /** Returns the revision of a change. It avoids building the record if the position is reserved for a bulk delete. */
  #revisionAt(position: number): number {
    if (this.#changes.has(position)) return this.#changes.summaryAt(position).revision;
    return this.#reservationOf(position).revision ?? this.#summaryAt(position).revision;
  }

  /** Returns the position of the key's first change from `position` on, or `NO_POSITION`. */
  #nextChange(key: string, position: number): number {
    if (this.#isRecent(position)) {
      for (let at = position; at <= this.#changes.last; at++, this.steps++) {
        if (this.#keyAt(at) === key) return at;
      }
      return NO_POSITION;
    }

    this.index();
    this.steps++;
    const entry = this.#byKey.find(key);
    if (entry === undefined) return NO_POSITION;
    return entry.positions[firstFrom(entry, position)] ?? NO_POSITION;
  }

  /**
   * Returns the key as it was before `position`, or null if it was absent. `texts` caches the text at the end of each
   * key's run of appends between calls.
   */
  #itemBefore(key: string, position: number, getPresent: Lookup, texts?: KeyMap<WholeText>): Item | null {
    const next = this.#nextChange(key, position);
    if (next === NO_POSITION) return getPresent(key) ?? null;
    const { before, appendedAt } = this.#at(next);
    if (before === null || !isAppend(appendedAt)) return before;

    // An append records only the old length, so the old text is a prefix of the key's next value that is stored whole.
    // A cached text from before this append belongs to an earlier run of appends, and is of no use.
    let text = texts?.get(key);
    if (text === undefined || text.position < next) {
      text = this.#textAfterAppends(key, next, getPresent);
      texts?.set(key, text);
    }
    return itemBeforeAppend(before, appendedAt, text.value);
  }

  /** Follows the run of appends to a key that begins at `first`, and returns the text at its end. */
  #textAfterAppends(key: string, first: number, getPresent: Lookup): WholeText {
    let position = first;
    while (position !== NO_POSITION && isAppend(this.#at(position).appendedAt)) {
      position = this.#nextChange(key, position + 1);
    }

    // If no other change ends the run, the text is the key's present value.
    if (position === NO_POSITION) return { position: Infinity, value: (getPresent(key) as Item).value };
    return { position, value: (this.#at(position).before as Item).value };
  }

  // ---- reads: only of uncompacted revisions -------------------------------------------------------------------------

  /** Returns a key as it was at `revision`. */
  itemAt(key: string, revision: number, getPresent: Lookup): Item | null {
    return this.#itemBefore(key, this.#positionOf(revision + 1), getPresent);
  }

  /**
   * Yields, in order, at least those keys from `bound` on that have changed after `revision`. With `isReverse` it
   * yields those below `bound`, in descending order, and an empty `bound` then means unbounded.
   */
  *keysChangedAfter(revision: number, bound: string, isReverse = false): Generator<string> {
    const position = this.#positionOf(revision + 1);
    if (this.#isRecent(position)) {
      const keys = Array.from({ length: this.#changes.last + 1 - position }, (_, i) => this.#keyAt(position + i));
      this.steps += keys.length;
      const sorted = [...new KeySet(keys).values()].sort();
      if (isReverse) {
        yield* sorted.filter((key) => bound === "" || key < bound).reverse();
      } else {
        yield* sorted.filter((key) => key >= bound);
      }
      return;
    }

    this.index();
    for (const { key } of isReverse ? this.#byKey.below(bound) : this.#byKey.from(bound)) {
      this.steps++;
      yield key;
    }
  }

  /**
   * Yields the changes from `revision` on to keys with this prefix, oldest first, each with the key's state after it.
   */
  *changesFrom(revision: number, prefix: string, getPresent: Lookup): Generator<readonly [Past, after: Item | null]> {
    // Each run of appends is walked once, and not once for each of its changes.
    const texts = new KeyMap<WholeText>();
    for (const position of this.#positionsUnder(prefix, this.#positionOf(revision))) {
      const past = this.#at(position);
      const current = getPresent(past.key);
      // If this is the key's latest change, the state after it is the present item.
      const after =
        current?.modified === past.revision ? current : this.#itemBefore(past.key, position + 1, getPresent, texts);
      // A key that one revision created and deleted again has not changed.
      if (past.before !== null || after !== null) yield [past, after];
    }
  }

  /**
   * Yields the undo log positions, from `first` on, of the changes to keys with this prefix. It scans the log until
   * matches become rare, and then switches to the per-key index if that is cheaper than scanning the rest.
   */
  *#positionsUnder(prefix: string, first: number): Generator<number> {
    const { last } = this.#changes;
    let at = first;

    // Scan for as long as the matches are dense.
    let lastMatch = first;
    while (at <= last && at - lastMatch < MAX_GAP) {
      if (this.#keyAt(at).startsWith(prefix)) {
        lastMatch = at;
        yield at;
      }
      at++;
      this.steps++;
    }

    if (!this.#isRecent(at)) {
      this.index();
      const keys = this.#byKey.countIn(prefix, prefixEnd(prefix));
      // Use the index for as long as scanning the rest would cost more. The caller may want only one page of changes,
      // so the index is queried for a window of the undo log at a time, and the windows double in size.
      let windowSize = Math.max(keys, MIN_WINDOW);
      while (last - at > SCAN_PER_KEY * keys) {
        yield* this.#indexedUnder(prefix, at, at + windowSize);
        at += windowSize;
        windowSize *= 2;
      }
    }

    // Scan the rest.
    for (; at <= last; at++, this.steps++) {
      if (this.#keyAt(at).startsWith(prefix)) yield at;
    }
  }

  /** Uses the index by key to return the undo log positions in [first, end) of the changes under a prefix, in order. */
  #indexedUnder(prefix: string, first: number, end: number): Float64Array {
    const found: number[] = [];
    for (const entry of this.#byKey.from(prefix)) {
      if (!entry.key.startsWith(prefix)) break;
      const from = firstFrom(entry, first);
      const to = firstFrom(entry, end);
      for (let i = from; i < to; i++) found.push(entry.positions[i] as number);
      this.steps += Math.max(1, to - from);
    }
    return Float64Array.from(found).sort();
  }

  /** Returns a view of the changes after `revision`, oldest first. */
  after(revision: number): PastChanges {
    const position = this.#positionOf(revision + 1);
    this.#fillFrom(position);
    return this.#changes.from(position);
  }

  /** Like `after`, with a view of the index by key if that is up to date. */
  indexedAfter(revision: number): IndexedChanges {
    const changes = this.after(revision);
    const { last } = this.#changes;
    const byKey = this.#indexedTo === last ? this.#byKey.freeze() : undefined;
    return { changes, firstPosition: last + 1 - changes.length, byKey };
  }

  /** Returns the number of changes after `revision`. */
  countAfter(revision: number): number {
    return this.#changes.last + 1 - this.#positionOf(revision + 1);
  }

  /** Returns the newest changes that fit into `maxBytes`, oldest first. They are complete from revision `oldest` on. */
  newest(maxBytes: number): { readonly oldest: number; readonly changes: PastChanges } {
    const { base, last } = this.#changes;
    this.#fillFrom(0);

    if (this.#bytes <= maxBytes) return { oldest: this.oldest, changes: this.#changes.from(base + 1) };

    // Go back from the newest change to the first one that does not fit.
    let leftOut = last;
    let bytes = 0;
    while (leftOut > base) {
      bytes += this.#summaryAt(leftOut).bytes;
      if (bytes > maxBytes) break;
      leftOut--;
    }

    // The revision of a change that is left out is incomplete.
    const oldest = leftOut === base ? this.oldest : this.#summaryAt(leftOut).revision + 1;
    return { oldest, changes: this.#changes.from(leftOut + 1) };
  }
}
