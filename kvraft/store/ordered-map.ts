// A sorted map with copy-on-write snapshots: a two-level B-tree, plus a sharded hash index for point lookups.
//
// Items live in blocks of up to 128 adjacent keys, and a sorted array lists the blocks. An insert appends to its block, which is
// sorted lazily on the next read. `SortedItems` is the read-only view, `SortedList` adds copy-on-write updates, and `OrderedMap`
// adds the hash index. Ranges are half-open, and an empty upper bound means unbounded. Every method charges the work meter.

import { charge, chargeBytes, hashString, MAX_HASHED_LENGTH } from "../../runtime/index.js";

export interface MapItem {
  readonly key: string;
  /** The logical time of the item's last change, from a counter that grows with every change to the map. */
  modified: number;
  /** The item's version. Call `replace` after raising it, to update the block's `maxVersion`. */
  readonly version?: number;
}

/** A leaf block: a run of adjacent keys. */
interface Block<T> {
  /** The token of the only list that may modify this block in place. Any other list copies the block first. */
  readonly owner: object | null;
  /** The separator key: no key in this block is smaller, and all keys in the previous block are. Unused in the first block. */
  readonly first: string;
  readonly items: T[];
  /** The length of the sorted prefix of `items`. New items are appended, and sorted in when the block is read. */
  inOrder: number;
  /** The highest version of the items, so that deleting a range need not read them. */
  maxVersion: number;
  /** A cached upper bound of the items' `modified`. A write resets it to Infinity, and `modifiedAfter` computes it again. */
  maxModified: number;
}

/** Maximum items per block. Larger blocks mean fewer to search, but more to copy on the first write after a snapshot. */
const MAX_BLOCK = 128;
/**
 * The number of shards of a hash index. A V8 Map holds at most 2^24 keys, and rehashing a few million blocks the thread for a
 * second, so the keys are spread over many small maps.
 */
export const SHARDS = 256;
/** The work of a binary search for a short key, and of changing a block. */
const SEARCH_WORK = 2;
const CHANGE_WORK = 2;

/** Charges a pass over this many blocks that reads none of their items. */
function chargeBlocks(count: number): void {
  charge(count >>> 5);
}

/** Items in the order of their keys, compared as JavaScript compares strings. */
export class SortedItems<T extends MapItem> {
  protected blocks: Block<T>[];
  protected count: number;

  constructor(blocks: Block<T>[], count: number) {
    this.blocks = blocks;
    this.count = count;
  }

  get size(): number {
    return this.count;
  }

  /** Yields the items with keys >= `key`, in order. The map must not change during the iteration; snapshots never do. */
  *from(key = ""): Generator<T, void, undefined> {
    const { blocks } = this;
    let at = this.blockOf(key);
    const smaller = lowerBound(key, sorted(blocks[at] as Block<T>));
    for (let i = smaller; at < blocks.length; at++, i = 0) {
      const items = sorted(blocks[at] as Block<T>);
      for (; i < items.length; i++) {
        charge(1);
        yield items[i] as T;
      }
    }
  }

  /** Like `from`, for the items with keys < `to`, in descending order. An empty `to` means unbounded. */
  *below(to: string): Generator<T, void, undefined> {
    const { blocks } = this;
    const [last, end] = to === "" ? this.locateEnd() : this.locate(to);
    for (let at = last; at >= 0; at--) {
      const items = sorted(blocks[at] as Block<T>);
      for (let i = (at === last ? end : items.length) - 1; i >= 0; i--) {
        charge(1);
        yield items[i] as T;
      }
    }
  }

  /** Counts the keys in [from, to) in O(blocks). An empty `to` means unbounded. */
  countIn(from: string, to: string): number {
    if (to !== "" && to <= from) return 0;
    const [first, start] = this.locate(from);
    const [last, end] = to === "" ? this.locateEnd() : this.locate(to);
    chargeBlocks(last - first);
    let count = end - start;
    for (let at = first; at < last; at++) count += (this.blocks[at] as Block<T>).items.length;
    return count;
  }

  /** Yields the items in [from, to) that were modified after `time`. It skips the blocks that are known to have none. */
  *modifiedAfter(time: number, from: string, to: string): Generator<T, void, undefined> {
    for (const items of this.blocksModifiedAfter(time, from, to)) yield* items;
  }

  /** Like `modifiedAfter`, with one list for each block that it has to read, so that the caller can pause between blocks. */
  *blocksModifiedAfter(time: number, from: string, to: string): Generator<T[], void, undefined> {
    const first = this.blockOf(from);
    const last = to === "" ? this.blocks.length - 1 : this.blockOf(to);
    chargeBlocks(Math.max(0, last - first));
    for (let at = first; at <= last; at++) {
      const block = this.blocks[at] as Block<T>;
      if (block.maxModified <= time) continue;
      charge(block.items.length >>> 2);
      block.maxModified = block.items.reduce((max, { modified }) => Math.max(max, modified), 0);
      yield block.items.filter(({ key, modified }) => modified > time && key >= from && (to === "" || key < to));
    }
  }

  /** Finds an item by binary search. */
  find(key: string): T | undefined {
    const items = sorted(this.blocks[this.blockOf(key)] as Block<T>);
    const item = items[lowerBound(key, items)];
    return item?.key === key ? item : undefined;
  }

  /** The item with the largest key. */
  get last(): T | undefined {
    const block = this.blocks.findLast(({ items }) => items.length > 0);
    return block && sorted(block).at(-1);
  }

  /** The highest version of any item, found in O(blocks). */
  get maxVersion(): number {
    chargeBlocks(this.blocks.length);
    return this.blocks.reduce((max, { maxVersion }) => Math.max(max, maxVersion), 0);
  }

  /** Returns the lower bound of the block that lies `count` blocks after that of `key`, or "" if there is none. */
  boundAfter(key: string, count: number): string {
    return this.blocks[this.blockOf(key) + count]?.first ?? "";
  }

  /** Returns the lower bound of the block that lies `count` blocks before that of `key`, or "" from the first block on. */
  boundBefore(key: string, count: number): string {
    const at = this.blockOf(key) - count;
    return at > 0 ? (this.blocks[at] as Block<T>).first : "";
  }

  /** Returns the items block by block. Those of one block are in any order. */
  chunks(): (readonly T[])[] {
    chargeBlocks(this.blocks.length);
    return this.blocks.map(({ items }) => items);
  }

  /** Returns the block and the position in it of the first key that is not smaller. */
  protected locate(key: string): [block: number, position: number] {
    const at = this.blockOf(key);
    return [at, lowerBound(key, sorted(this.blocks[at] as Block<T>))];
  }

  protected locateEnd(): [block: number, position: number] {
    const at = this.blocks.length - 1;
    return [at, sorted(this.blocks[at] as Block<T>).length];
  }

  /** Returns the index of the block that holds the key, or would hold it. */
  protected blockOf(key: string): number {
    const { blocks } = this;
    // Each comparison may read the whole key.
    charge(SEARCH_WORK + (key.length >>> 6));
    let low = 0;
    for (let high = blocks.length; high - low > 1;) {
      const middle = (low + high) >>> 1;
      if ((blocks[middle] as Block<T>).first <= key) low = middle;
      else high = middle;
    }
    return low;
  }
}

/** Creates a block from items that are already sorted. */
function newBlock<T extends MapItem>(owner: object | null, first: string, items: T[]): Block<T> {
  return {
    owner,
    first,
    items,
    inOrder: items.length,
    maxVersion: maxVersionOf(items, Infinity),
    maxModified: Infinity,
  };
}

/** Returns the highest version. `bound` is a known upper bound, so the scan stops at the first item that reaches it. */
function maxVersionOf(items: readonly MapItem[], bound: number): number {
  let max = 0;
  for (let i = 0; i < items.length && max < bound; i++) max = Math.max(max, (items[i] as MapItem).version ?? 0);
  return max;
}

/**
 * Insertion-sorts the block in place, and returns its items. That is safe for a shared block, because the set of items stays
 * the same.
 */
function sorted<T extends MapItem>(block: Block<T>): readonly T[] {
  const { items } = block;
  for (; block.inOrder < items.length; block.inOrder++) {
    const item = items[block.inOrder] as T;
    const index = lowerBound(item.key, items, block.inOrder);
    for (let at = block.inOrder; at > index; at--) items[at] = items[at - 1] as T;
    items[index] = item;
  }
  return items;
}

/** Binary search: returns the index of the first key >= `key` among the first `count` items, which must be sorted. */
function lowerBound(key: string, items: readonly MapItem[], count = items.length): number {
  let low = 0;
  for (let high = count; low < high;) {
    const middle = (low + high) >>> 1;
    if ((items[middle] as MapItem).key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Sorted items that can change, in copy-on-write blocks. A copy shares all blocks with the list, and the list copies a block
 * before it changes it. So a copy costs only what is written while it is still being read.
 */
export class SortedList<T extends MapItem> extends SortedItems<T> {
  /** The ownership token. Each snapshot replaces it, which marks all existing blocks as shared. */
  #owner: object = {};
  #ownerOfList: object | null = null;

  constructor() {
    super([newBlock(null, "", [])], 0);
  }

  /** Inserts an item whose key is not in the list yet. */
  add(item: T): void {
    const { key, version = 0 } = item;
    this.count++;
    const at = this.blockOf(key);
    const block = this.#ownBlock(at);
    const last = block.items.at(-1);
    if (block.inOrder === block.items.length && (last === undefined || last.key < key)) block.inOrder++;
    if (version > block.maxVersion) block.maxVersion = version;
    block.maxModified = Infinity;
    if (block.items.push(item) > MAX_BLOCK) this.#split(at);
  }

  /** Puts `next` in the position of `item`, which has the same key and no higher version. They may be the same object. */
  replace(item: T, next: T): void {
    const { key, version = 0 } = next;
    const block = this.#ownBlock(this.blockOf(key));
    block.maxModified = Infinity;
    if (next !== item) block.items[block.items.indexOf(item)] = next;
    if (version > block.maxVersion) block.maxVersion = version;
  }

  /** Removes an item, which must be in this list. */
  delete(item: T): void {
    this.count--;
    const at = this.blockOf(item.key);
    const block = this.#ownBlock(at);
    const { items } = block;
    const index = items.indexOf(item);
    if (index < block.inOrder) block.inOrder--;
    items.splice(index, 1);
    if ((item.version ?? 0) >= block.maxVersion) block.maxVersion = maxVersionOf(items, block.maxVersion);
    if (items.length === 0 && this.blocks.length > 1) this.#ownList().splice(at, 1);
  }

  /** Removes the keys in [from, to) in O(blocks), and returns them. The range must not be empty. */
  cut(from: string, to: string): SortedItems<T> {
    const count = this.countIn(from, to);
    const [first, start] = this.locate(from);
    const [last, end] = to === "" ? this.locateEnd() : this.locate(to);
    const head = this.blocks[first] as Block<T>;
    const tail = this.blocks[last] as Block<T>;
    const block = (bound: string, items: T[]): Block<T> => newBlock(this.#owner, bound, items);
    const removed = this.blocks.slice(first, last + 1);
    removed[last - first] = block(tail.first, tail.items.slice(0, end));
    removed[0] = block("", (removed[0] as Block<T>).items.slice(start));
    const kept = [block(head.first, head.items.slice(0, start)), block(to, tail.items.slice(end))];
    const list = this.#ownList();
    chargeBlocks(list.length);
    list.splice(first, removed.length, ...kept.filter(({ items }) => items.length > 0));
    if (list.length === 0) list.push(block("", []));
    this.count -= count;
    return new SortedItems(removed, count);
  }

  /** Removes the last block, and returns its items in any order. */
  pop(): readonly T[] {
    const list = this.#ownList();
    const { items } = list.pop() as Block<T>;
    if (list.length === 0) list.push(newBlock(null, "", []));
    this.count -= items.length;
    return items;
  }

  /** Returns a copy-on-write snapshot in O(1). Later changes to the list do not affect it. */
  freeze(): SortedItems<T> {
    this.#owner = {};
    return new SortedItems(this.blocks, this.count);
  }

  #ownList(): Block<T>[] {
    if (this.#ownerOfList !== this.#owner) this.blocks = this.blocks.slice();
    this.#ownerOfList = this.#owner;
    return this.blocks;
  }

  #ownBlock(at: number): Block<T> {
    const block = this.blocks[at] as Block<T>;
    charge(CHANGE_WORK);
    if (block.owner === this.#owner) return block;
    const { first, items, inOrder, maxVersion, maxModified } = block;
    return (this.#ownList()[at] = {
      owner: this.#owner,
      first,
      items: items.slice(),
      inOrder,
      maxVersion,
      maxModified,
    });
  }

  /** Splits a full block in half. The last block stays full instead, because keys are often inserted in ascending order. */
  #split(at: number): void {
    const block = this.blocks[at] as Block<T>;
    const items = sorted(block);
    const middle = at === this.blocks.length - 1 ? MAX_BLOCK : MAX_BLOCK >>> 1;
    this.#ownList().splice(
      at,
      1,
      newBlock(this.#owner, block.first, items.slice(0, middle)),
      newBlock(this.#owner, (items[middle] as T).key, items.slice(middle)),
    );
  }
}

/**
 * A sorted list with a hash index for O(1) lookups. The index leaves out the keys that are too long for V8 to hash. An item that a
 * snapshot shares is copied before it is modified.
 */
export class OrderedMap<T extends MapItem> extends SortedList<T> {
  readonly #shards: (Map<string, T> | undefined)[] = new Array(SHARDS).fill(undefined);
  /** The logical time of the last snapshot. Items modified at or before it may be shared with a snapshot. */
  #copiedAt = -1;
  /** The number of items that `cut` has removed and that the hash index may still hold. */
  #stale = 0;

  get(key: string): T | undefined {
    if (key.length > MAX_HASHED_LENGTH) return this.find(key);
    const item = this.#shardOf(key)?.get(key);
    if (this.#stale === 0 || item === undefined) return item;
    return (this.blocks[this.blockOf(key)] as Block<T>).items.includes(item) ? item : undefined;
  }

  override add(item: T): void {
    if (item.key.length <= MAX_HASHED_LENGTH) (this.#shards[shardOf(item.key)] ??= new Map()).set(item.key, item);
    super.add(item);
  }

  /**
   * Returns a writable form of an item: the item itself, or a copy if a snapshot shares it. The caller must then set
   * `modified`. Only `change` may raise the version.
   */
  own(item: T, change?: (own: T) => void): T {
    const own = this.#writable(item);
    change?.(own);
    this.replace(item, own);
    return own;
  }

  #writable(item: T): T {
    if (item.modified > this.#copiedAt) return item;
    const own = { ...item };
    this.#shardOf(item.key)?.set(item.key, own);
    return own;
  }

  override delete(item: T): void {
    this.#shardOf(item.key)?.delete(item.key);
    super.delete(item);
  }

  /** Removes a range. The caller must later `purge` each returned item; until then it uses memory and slows down lookups. */
  override cut(from: string, to: string): SortedItems<T> {
    const removed = super.cut(from, to);
    this.#stale += removed.size;
    return removed;
  }

  /** Takes an item that `cut` has returned out of the hash index. */
  purge(item: T): void {
    charge(1);
    const shard = this.#shardOf(item.key);
    if (shard?.get(item.key) === item) shard.delete(item.key);
    this.#stale--;
  }

  /** Returns an immutable snapshot. `now` is the logical time: no item was modified after it, and all later changes must be. */
  copy(now: number): SortedItems<T> {
    this.#copiedAt = now;
    return this.freeze();
  }

  #shardOf(key: string): Map<string, T> | undefined {
    return key.length > MAX_HASHED_LENGTH ? undefined : this.#shards[shardOf(key)];
  }
}

function shardOf(key: string): number {
  chargeBytes(key.length);
  return hashString(key) % SHARDS;
}

/** Returns the first string after all that begin with `prefix`, or "" if there is none. */
export function prefixEnd(prefix: string): string {
  let end = prefix.length;
  while (end > 0 && prefix.charCodeAt(end - 1) === 0xffff) end--;
  if (end === 0) return "";
  // Unlike `+`, `join` returns a flat string, which is faster to compare.
  return [prefix.slice(0, end - 1), String.fromCharCode(prefix.charCodeAt(end - 1) + 1)].join("");
}
