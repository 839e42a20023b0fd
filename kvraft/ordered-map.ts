import { hashString } from "../runtime/index.js";

export interface MapItem {
  readonly key: string;
  /** When it last changed, in a count that grows with every change of anything in the map. */
  modified: number;
}

/** Some neighbours in the order of keys. */
interface Block<T> {
  /** The one map that may change this block. Every other one makes a copy first. */
  readonly owner: object | null;
  /** No key in here is smaller, and none in the block before is as large. Has no meaning in the very first block. */
  readonly first: string;
  readonly items: T[];
  /** This many of the first items are in order. New items go to the end, and are put in their places when the block is read. */
  inOrder: number;
}

/** A larger block makes fewer of them to search in, and more to copy at the first write to each after a copy. */
const MAX_BLOCK = 128;
/**
 * A Map of V8 holds no more than 2^24 keys, and stands still to double its size: for a second at some million keys. So keys are spread
 * over many small ones.
 */
export const SHARDS = 256;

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

  /** The items whose keys are `key` or larger. The map must not change before the last one was taken; copies never do. */
  *from(key = ""): Generator<T, void, undefined> {
    const { blocks } = this;
    let at = this.blockOf(key);
    const smaller = placeOf(key, sorted(blocks[at] as Block<T>));
    for (let i = smaller; at < blocks.length; at++, i = 0) {
      const items = sorted(blocks[at] as Block<T>);
      for (; i < items.length; i++) yield items[i] as T;
    }
  }

  /** Returns the number of keys from `from` on and before `to`, in a step per block. An empty `to` has no end. */
  countIn(from: string, to: string): number {
    if (to !== "" && to <= from) return 0;
    const [first, start] = this.locate(from);
    const [last, end] = to === "" ? this.locateEnd() : this.locate(to);
    let count = end - start;
    for (let at = first; at < last; at++) count += (this.blocks[at] as Block<T>).items.length;
    return count;
  }

  /** Returns the items block by block. Those of one block are in any order. */
  chunks(): (readonly T[])[] {
    return this.blocks.map(({ items }) => items);
  }

  /** Returns the block and the position in it of the first key that is not smaller. */
  protected locate(key: string): [block: number, position: number] {
    const at = this.blockOf(key);
    return [at, placeOf(key, sorted(this.blocks[at] as Block<T>))];
  }

  protected locateEnd(): [block: number, position: number] {
    const at = this.blocks.length - 1;
    return [at, sorted(this.blocks[at] as Block<T>).length];
  }

  /** Where the block is that holds the key, or would hold it. */
  protected blockOf(key: string): number {
    const { blocks } = this;
    let low = 0;
    for (let high = blocks.length; high - low > 1;) {
      const middle = (low + high) >>> 1;
      if ((blocks[middle] as Block<T>).first <= key) low = middle;
      else high = middle;
    }
    return low;
  }
}

/** The items of the block, from now on in their order. Copies may share the block, and see the same items. */
function sorted<T extends MapItem>(block: Block<T>): readonly T[] {
  const { items } = block;
  for (; block.inOrder < items.length; block.inOrder++) {
    const item = items[block.inOrder] as T;
    const place = placeOf(item.key, items, block.inOrder);
    for (let at = block.inOrder; at > place; at--) items[at] = items[at - 1] as T;
    items[place] = item;
  }
  return items;
}

/** Returns how many of the first `count` items, which are in order, have smaller keys. */
function placeOf(key: string, items: readonly MapItem[], count = items.length): number {
  let low = 0;
  for (let high = count; low < high;) {
    const middle = (low + high) >>> 1;
    if ((items[middle] as MapItem).key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Items by key: found and changed as fast as in a Map, read in the order of keys, and copied at once, whatever the size.
 *
 * A copy shares all blocks and items with the map. What the map changes afterwards it copies first: a block when keys come
 * or go, an item when it changes. So a copy costs only what is written while somebody still reads it, and needs no farewell.
 */
export class OrderedMap<T extends MapItem> extends SortedItems<T> {
  readonly #shards: (Map<string, T> | undefined)[] = new Array(SHARDS).fill(undefined);
  /** Changes with each copy, for then nothing belongs to this map alone. */
  #owner: object = {};
  #ownerOfList: object | null = null;
  /** Items that changed at this time or before may be shown by a copy. */
  #copiedAt = -1;
  /** The number of items that `cut` has removed and that the hash index may still hold. */
  #stale = 0;

  constructor() {
    super([{ owner: null, first: "", items: [], inOrder: 0 }], 0);
  }

  get(key: string): T | undefined {
    const item = this.#shards[hashString(key) % SHARDS]?.get(key);
    if (this.#stale === 0 || item === undefined) return item;
    return (this.blocks[this.blockOf(key)] as Block<T>).items.includes(item) ? item : undefined;
  }

  /** Its key must be new. */
  add(item: T): void {
    const { key } = item;
    (this.#shards[hashString(key) % SHARDS] ??= new Map()).set(key, item);
    this.count++;
    const at = this.blockOf(key);
    const block = this.#ownBlock(at);
    const last = block.items.at(-1);
    if (block.inOrder === block.items.length && (last === undefined || last.key < key)) block.inOrder++;
    if (block.items.push(item) > MAX_BLOCK) this.#split(at);
  }

  /** An item of this map as one that may be changed: itself, or its successor where a copy shows it. Set `modified` then. */
  own(item: T): T {
    if (item.modified > this.#copiedAt) return item;
    const { key } = item;
    const own = { ...item };
    this.#shards[hashString(key) % SHARDS]?.set(key, own);
    const { items } = this.#ownBlock(this.blockOf(key));
    items[items.indexOf(item)] = own;
    return own;
  }

  /** Takes out an item of this map. */
  delete(item: T): void {
    const { key } = item;
    this.#shards[hashString(key) % SHARDS]?.delete(key);
    this.count--;
    const at = this.blockOf(key);
    const block = this.#ownBlock(at);
    const { items } = block;
    const place = items.indexOf(item);
    if (place < block.inOrder) block.inOrder--;
    items.splice(place, 1);
    if (items.length === 0 && this.blocks.length > 1) this.#ownList().splice(at, 1);
  }

  /**
   * Removes the keys from `from` on and before `to`, in a step per block, and returns them. The range must not be empty. Pass each
   * of its items to `purge` later: until then they keep their memory, and lookups are slower.
   */
  cut(from: string, to: string): SortedItems<T> {
    const count = this.countIn(from, to);
    const [first, start] = this.locate(from);
    const [last, end] = to === "" ? this.locateEnd() : this.locate(to);
    const [head, tail] = [this.blocks[first], this.blocks[last]] as [Block<T>, Block<T>];
    const block = (bound: string, items: T[]): Block<T> => ({
      owner: this.#owner,
      first: bound,
      items,
      inOrder: items.length,
    });
    const removed = this.blocks.slice(first, last + 1);
    removed[last - first] = block(tail.first, tail.items.slice(0, end));
    removed[0] = block("", (removed[0] as Block<T>).items.slice(start));
    const kept = [block(head.first, head.items.slice(0, start)), block(to, tail.items.slice(end))];
    const list = this.#ownList();
    list.splice(first, removed.length, ...kept.filter(({ items }) => items.length > 0));
    if (list.length === 0) list.push(block("", []));
    this.count -= count;
    this.#stale += count;
    return new SortedItems(removed, count);
  }

  /** Takes an item that `cut` has returned out of the hash index. */
  purge(item: T): void {
    const shard = this.#shards[hashString(item.key) % SHARDS];
    if (shard?.get(item.key) === item) shard.delete(item.key);
    this.#stale--;
  }

  /** What the map holds now, for good. `now`: no item has changed later than that, and all that follows is later. */
  copy(now: number): SortedItems<T> {
    this.#owner = {};
    this.#copiedAt = now;
    return new SortedItems(this.blocks, this.count);
  }

  #ownList(): Block<T>[] {
    if (this.#ownerOfList !== this.#owner) this.blocks = this.blocks.slice();
    this.#ownerOfList = this.#owner;
    return this.blocks;
  }

  #ownBlock(at: number): Block<T> {
    const block = this.blocks[at] as Block<T>;
    if (block.owner === this.#owner) return block;
    return (this.#ownList()[at] = {
      owner: this.#owner,
      first: block.first,
      items: block.items.slice(),
      inOrder: block.inOrder,
    });
  }

  /** Keys often come in their order. Then the last block stays full, and the next one begins with the new key. */
  #split(at: number): void {
    const block = this.blocks[at] as Block<T>;
    const items = sorted(block);
    const middle = at === this.blocks.length - 1 ? MAX_BLOCK : MAX_BLOCK >>> 1;
    const halves = [items.slice(0, middle), items.slice(middle)] as const;
    const [first, second] = [block.first, (items[middle] as T).key];
    this.#ownList().splice(
      at,
      1,
      { owner: this.#owner, first, items: halves[0], inOrder: halves[0].length },
      { owner: this.#owner, first: second, items: halves[1], inOrder: halves[1].length },
    );
  }
}

/** Returns the first string after all that begin with `prefix`, or "" if there is none. */
export function prefixEnd(prefix: string): string {
  let end = prefix.length;
  while (end > 0 && prefix.charCodeAt(end - 1) === 0xffff) end--;
  return end === 0 ? "" : prefix.slice(0, end - 1) + String.fromCharCode(prefix.charCodeAt(end - 1) + 1);
}
