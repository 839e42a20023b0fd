// A leaf of the store's copy-on-write B+tree (sorted-list.ts): a sorted page (page.ts) that can change.
//
// A copy of a leaf shares its buffer with the original. It only appends to that buffer, beyond all that the original
// reads, so while a reader holds a frozen view of the tree, a write copies the slots but no records. When the buffer is
// full, the tree replaces the leaf.
//
// A *slot* holds the offset of an item's packed record in the buffer, or else the item as an object. A record that is
// deleted or replaced leaves a *gap* in the buffer until the leaf is rebuilt. A leaf's *load* says how full it is, in
// bytes and without the gaps. A key's *fingerprint* is its hash, as one character.
//
// Each item has a *weight*, and each node knows the highest weight below it, so the tree has its maximum at hand. By
// default the weight is the item's version. priority-list.ts uses it to find the next TTL to expire.

import { NEW_LEAF_LOAD, isOversized, PAGE_BYTES, takeBuffer } from "./buffers.js";
import { fingerprintOf, fingerprintsOf } from "./fingerprints.js";
import { Page, type Slot } from "./page.js";
import { NO_BYTES, reader, writer, type RecordFormat } from "./records.js";

export interface MapItem {
  readonly key: string;
  /** The logical time of the item's last change. */
  readonly modified: number;
  readonly version?: number;
}

/** How a tree stores and weighs its items. */
export interface Schema<T extends MapItem> {
  /**
   * A record's first two fields must be the item's `version` and `modified`. Without a format, all items stay objects.
   */
  readonly format: RecordFormat<T> | null;
  /** Returns an item's weight. Each node knows the highest weight below it. */
  weigh(version: number, modified: number): number;
  /**
   * If true, a node's `maxWeight` is only an upper bound of its items' weights, and not their exact maximum. Deleting a
   * leaf's heaviest item then need not weigh the other items again. This does not concern the keys' `bounds`.
   */
  readonly keepsBounds?: boolean;
  /**
   * The tree calls this before it replaces leaves, so that pointers to their records can be moved. It then calls the
   * returned function with the new leaves, which have the same items in the same order.
   */
  onRebuild?(oldLeaves: readonly Leaf<T>[]): ((leaves: readonly Leaf<T>[]) => void) | undefined;
}

const MIN_RECORD_LOAD = 48;
const OBJECT_LOAD = 128;
/** If more keys of a leaf than this share a fingerprint, a binary search is faster than trying them all. */
const MAX_TRIES = 3;

/**
 * Returns the load of an item whose record has `size` bytes. A size of 0 means that the item is kept as an object.
 * Objects and short records count for more than their size, which bounds the number of slots in a leaf.
 */
export function loadOf(size: number): number {
  return size === 0 ? OBJECT_LOAD : Math.max(size, MIN_RECORD_LOAD);
}

export class Leaf<T extends MapItem> extends Page<T> {
  /** The token of the only list that may change this node. Any other list copies it first. */
  readonly owner: object | null;
  maxWeight = -Infinity;
  /** An upper bound of the items' `modified`. */
  maxModified = 0;
  load = 0;
  /** Whether a view may read this buffer through another leaf. */
  isShared = false;
  /** Whether the newest key is the last one, as it is when keys are inserted in ascending order. */
  isAscending = false;
  /**
   * The fingerprint of each key, in the order of the slots. A string is the smallest object that V8 can search quickly.
   */
  #fingerprints = "";
  /** The offset of the free space. */
  #end: number;
  /** Below this load the leaf is merged with its neighbours. */
  #minLoad = 0;
  /**
   * Whether the buffer is far too large, or has had no room for a record. Such an item stays an object until the
   * rebuild.
   */
  #needsNewBuffer = false;

  constructor(owner: object | null, slots: Slot<T>[] = [], bytes = NO_BYTES, end = 0) {
    super(slots, bytes);
    this.owner = owner;
    this.#end = end;
  }

  get size(): number {
    return this.slots.length;
  }

  /** Whether the leaf has lost so much of its load that it should be merged with its neighbours. */
  get isThin(): boolean {
    return this.load < this.#minLoad;
  }

  /**
   * Whether the leaf is nearly full: its load is above 15 KiB, midway between that of a new full leaf and the maximum.
   * This causes no rebuild. But if such a leaf is rebuilt, it gives items away, because it would otherwise run out of
   * room again very soon.
   */
  get isNearlyFull(): boolean {
    return this.load > (PAGE_BYTES + NEW_LEAF_LOAD) / 2;
  }

  get needsRebuild(): boolean {
    return this.#needsNewBuffer || this.load > PAGE_BYTES || this.isThin;
  }

  /**
   * Returns the same as `search`. Each step of a binary search misses the CPU's cache, so this tries the fingerprints
   * first.
   */
  find(key: string): number {
    const fingerprint = fingerprintOf(key);
    let index = -1;
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      index = this.#fingerprints.indexOf(fingerprint, index + 1);
      if (index < 0) break;
      if (this.hasKeyAt(index, key)) return index;
    }
    return this.search(key);
  }

  copyFor(owner: object): Leaf<T> {
    const copy = new Leaf(owner, this.slots.slice(), this.bytes, this.#end);
    copy.maxWeight = this.maxWeight;
    copy.maxModified = this.maxModified;
    copy.load = this.load;
    copy.isShared = true;
    copy.#minLoad = this.#minLoad;
    copy.#fingerprints = this.#fingerprints;
    return copy;
  }

  /**
   * Inserts an item, or replaces the one with its key. The new item must weigh at least as much as the old one, because
   * this method never lowers `maxWeight`. `index` is the result of `search`: the key's index, or for a new key the
   * complement (`~`) of the index at which it belongs.
   */
  put(index: number, item: T, schema: Schema<T>): void {
    const { slots } = this;
    const record = writer.encode(item, schema.format);
    const oldLoad = index < 0 ? 0 : loadOf(this.sizeAt(index));
    const growth = loadOf(record?.length ?? 0) - oldLoad;
    this.load += growth;
    if (growth < 0) this.#noteIfOversized();

    // The item stays an object if it has no record, or if the buffer has no room for the record.
    const offset = record === null ? null : this.#store(record, index);
    const slot = offset ?? item;

    if (index >= 0) {
      this.isAscending = false;
      slots[index] = slot;
    } else {
      const insertAt = ~index;
      this.isAscending = insertAt === slots.length;
      slots.splice(insertAt, 0, slot);
      this.#spliceFingerprints(insertAt, 0, fingerprintOf(item.key));
    }
    this.#raiseMaxima(item.version ?? 0, item.modified, schema);
  }

  /**
   * Writes a record over the one at `index` or into the free space, and returns its offset, or null if there is no
   * room.
   */
  #store(record: Uint8Array, index: number): number | null {
    let offset = this.#end;
    // An old record can be overwritten if there is one, no frozen view may still read it, and the new one is no longer.
    if (index >= 0 && !this.isShared && record.length <= this.sizeAt(index)) {
      offset = this.slots[index] as number;
    } else if (offset + record.length <= this.bytes.length) {
      this.#end += record.length;
    } else {
      this.#needsNewBuffer = true;
      return null;
    }
    this.bytes.set(record, offset);
    return offset;
  }

  delete(index: number, schema: Schema<T>): void {
    if (index < 0) return;
    const mustLowerMaxWeight = schema.keepsBounds !== true && this.weightAt(index, schema) === this.maxWeight;
    this.load -= loadOf(this.sizeAt(index));
    this.slots.splice(index, 1);
    this.#spliceFingerprints(index, 1);
    this.#noteIfOversized();
    if (mustLowerMaxWeight) this.#lowerMaxWeight(schema);
  }

  /** Finds the new maximum after the heaviest item was deleted. It can stop at an item that has the old maximum too. */
  #lowerMaxWeight(schema: Schema<T>): void {
    let max = -Infinity;
    for (let i = 0; i < this.size && max < this.maxWeight; i++) max = Math.max(max, this.weightAt(i, schema));
    this.maxWeight = max;
  }

  #spliceFingerprints(start: number, count: number, inserted = ""): void {
    // Joining makes a flat string, whereas `+` would make a tree of its parts.
    const all = this.#fingerprints;
    this.#fingerprints = [all.slice(0, start), inserted, all.slice(start + count)].join("");
  }

  #noteIfOversized(): void {
    this.#needsNewBuffer ||= isOversized(this.bytes, this.load, this.size);
  }

  /** Removes the keys in [from, to), and returns them as a leaf that must not change. */
  cut(from: string, to: string, schema: Schema<T>): Leaf<T> {
    const start = this.lowerBound(from);
    const end = to === "" ? this.size : this.lowerBound(to);
    const removed = new Leaf(null, this.slots.splice(start, end - start), this.bytes);
    this.#spliceFingerprints(start, end - start);
    this.isShared = true;
    this.summarize(schema);
    this.#noteIfOversized();
    removed.summarize(schema);
    return removed;
  }

  weightAt(index: number, schema: Schema<T>): number {
    const slot = this.slots[index] as Slot<T>;
    if (typeof slot !== "number") return schema.weigh(slot.version ?? 0, slot.modified);

    reader.open(this.bytes, slot);
    const version = reader.number();
    const modified = reader.number();
    return schema.weigh(version, modified);
  }

  modifiedAt(index: number): number {
    const slot = this.slots[index] as Slot<T>;
    if (typeof slot !== "number") return slot.modified;

    reader.open(this.bytes, slot);
    // Skip the first field, which is the version.
    reader.number();
    return reader.number();
  }

  /** Computes the load and the maxima from the items. */
  summarize(schema: Schema<T>): void {
    this.maxWeight = -Infinity;
    this.maxModified = this.load = 0;
    for (let index = 0; index < this.size; index++) {
      const slot = this.slots[index] as Slot<T>;
      this.load += loadOf(this.sizeAt(index));
      if (typeof slot !== "number") {
        this.#raiseMaxima(slot.version ?? 0, slot.modified, schema);
      } else {
        reader.open(this.bytes, slot);
        const version = reader.number();
        const modified = reader.number();
        this.#raiseMaxima(version, modified, schema);
      }
    }
  }

  #raiseMaxima(version: number, modified: number, schema: Schema<T>): void {
    this.maxWeight = Math.max(this.maxWeight, schema.weigh(version, modified));
    this.maxModified = Math.max(this.maxModified, modified);
  }

  /** Divides a page without gaps into new leaves, each of which takes items until it has the load `share`. */
  static divide<T extends MapItem>(page: Page<T>, share: number, owner: object, schema: Schema<T>): Leaf<T>[] {
    const leaves: Leaf<T>[] = [];
    for (let index = 0, offset = 0; index < page.slots.length;) {
      // Choose the items of the next leaf.
      const first = index;
      const start = offset;
      for (let load = 0; load < share && index < page.slots.length; index++) {
        const size = page.sizeAt(index);
        load += loadOf(size);
        offset += size;
      }

      // Their records move to the start of a new buffer, so their offsets change.
      const slots = page.slots.slice(first, index);
      for (let i = 0; i < slots.length; i++) {
        const slot = slots[i];
        if (typeof slot === "number") slots[i] = slot - start;
      }

      const leaf = new Leaf(owner, slots, takeBuffer(offset - start, slots.length), offset - start);
      leaf.bytes.set(page.bytes.subarray(start, offset));
      leaf.summarize(schema);
      leaf.#fingerprints = fingerprintsOf(leaf);
      // The leaf is thin once it is less than half full and has also lost a quarter of its load. The second condition
      // keeps a leaf that starts small from being rebuilt again at once.
      const quarter = leaf.load >>> 2;
      leaf.#minLoad = Math.min(PAGE_BYTES / 2, leaf.load - quarter);
      leaves.push(leaf);
    }
    return leaves;
  }
}

/**
 * Spreads `load` evenly over the fewest leaves that each get at most `NEW_LEAF_LOAD`, and returns the load of one leaf.
 */
export function evenShareOf(load: number): number {
  return load / Math.ceil(load / NEW_LEAF_LOAD);
}
