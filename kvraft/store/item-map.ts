// The items of a store (its keys with their values and metadata) in a B+tree, with lazy deletion for the keys of a
// large lease.
//
// Those keys lie anywhere between the others, so they cannot be cut out as a range is. Instead the lease's sorted list
// of them becomes a list of tombstones: its items are *hidden*. They stay in the tree, every read skips them, and
// `purgeHidden` removes them block by block. Counts subtract the tombstones, so no result depends on how many have been
// purged.

import { mustPause, type Steps } from "../../runtime/index.js";
import type { Int64 } from "../etcd-commands.js";
import type { AttachedKey } from "./leases/granted.js";
import { ITEM_RECORD } from "./items/item-record.js";
import { lazyItemAt } from "./item-refs.js";
import { costOf, type Item } from "./items/items.js";
import { KeyRefs } from "./key-refs.js";
import type { Page } from "./tree/page.js";
import type { ItemReader, SortedItems } from "./tree/sorted-items.js";
import { SortedList } from "./tree/sorted-list.js";

/**
 * After this many tombstoned items in a row, a reader finds the end of the run by block counts instead of item by item.
 */
const MAX_RUN = 64;

/**
 * Lists of hidden (tombstoned) items by the id of their lease. An id has several if it was granted and revoked again.
 */
type Hidden<List = SortedItems<AttachedKey>> = Map<Int64, List[]>;

/** The items that a bulk delete has removed. `countIn` and `from` cover exactly those items. */
export interface RemovedItems extends Pick<VisibleItems, "countIn" | "from"> {
  /** As in `VisibleItems`, these include hidden items: those in a deleted range that were hidden before its delete. */
  readonly all: RemovedKeys;
}

type RemovedKeys = Pick<SortedItems<AttachedKey>, "from" | "last" | "maxVersion" | "size">;

/**
 * A view of sorted items that skips the hidden (tombstoned) ones. Its three ascending iterators differ only in what
 * they yield for hidden items. A null gives the reader a chance to pause.
 *
 *   from       nothing
 *   scanFrom   a null for each, except in long runs, which it jumps over
 *   scan       a null for each
 */
export class VisibleItems {
  /** All items, including the hidden (tombstoned) ones. */
  readonly all: SortedItems<Item>;
  readonly #hidden: Hidden;
  /** How items are decoded. Undefined means the usual, complete decoding. */
  #read: ItemReader<Item> | undefined;

  constructor(all: SortedItems<Item>, hidden: Hidden = new Map()) {
    this.all = all;
    this.#hidden = hidden;
  }

  /** Returns a view of the same items whose lookups and ascending scans return lazy items (item-refs.ts). */
  lazy(): VisibleItems {
    const view = new VisibleItems(this.all, this.#hidden);
    view.#read = lazyItemAt;
    return view;
  }

  /** Counts the visible keys in [from, to) in O(log n). An empty `to` means unbounded. */
  countIn(from: string, to: string): number {
    return this.all.countIn(from, to) - this.hiddenIn(from, to);
  }

  get(key: string): Item | undefined {
    const item = this.all.findWith(key, this.#read);
    return item !== undefined && this.isHidden(item) ? undefined : item;
  }

  /** Whether any visible key in [from, to) was modified after `revision`. */
  *isModifiedAfter(revision: number, from: string, to: string): Steps<boolean> {
    for (const items of this.all.blocksModifiedAfter(revision, from, to)) {
      if (items.some((item) => !this.isHidden(item))) return true;
      if (mustPause()) yield;
    }
    return false;
  }

  hiddenIn(from: string, to: string): number {
    let count = 0;
    for (const lists of this.#hidden.values()) for (const list of lists) count += list.countIn(from, to);
    return count;
  }

  /** Yields the visible items with keys >= `key`. The map must not change during the iteration; snapshots never do. */
  from(key = ""): Generator<Item, void, undefined> {
    return this.#hidden.size === 0
      ? this.all.fromWith(key, this.#read)
      : (this.#visibleFrom(key, false) as Generator<Item, void, undefined>);
  }

  /** Like `from`, for the visible items with keys < `to`, in descending order. An empty `to` means unbounded. */
  *below(to: string): Generator<Item, void, undefined> {
    let items = this.all.below(to);
    let hiddenInARow = 0;
    for (;;) {
      const item = items.next().value;
      if (item === undefined) return;
      hiddenInARow = this.isHidden(item) ? hiddenInARow + 1 : 0;
      if (hiddenInARow === 0) yield item;
      if (hiddenInARow < MAX_RUN) continue;

      // After a long run of hidden items, jump over the rest of it, and continue with a new iterator.
      const next = this.#skipHiddenBlocksBelow(item.key);
      if (next === null) return;
      items = this.all.below(next);
      hiddenInARow = 0;
    }
  }

  /**
   * Like `from`, with nulls for hidden items. Replicas purge at different times and so see different nulls. That is why
   * no command may use this method.
   */
  scanFrom(key: string): Generator<Item | null, void, undefined> {
    return this.#hidden.size === 0 ? this.all.fromWith(key, this.#read) : this.#visibleFrom(key, true);
  }

  /** Like `scanFrom` for the whole map, but it never jumps: it yields exactly one null for every hidden item. */
  scan(): Generator<Item | null> {
    return this.#hidden.size === 0 ? this.all.fromWith("", this.#read) : this.#scanWithNulls();
  }

  *#scanWithNulls(): Generator<Item | null> {
    for (const item of this.all.fromWith("", this.#read)) yield this.isHidden(item) ? null : item;
  }

  protected isHidden(item: Item): boolean {
    if (item.lease === 0) return false;
    const lists = this.#hidden.get(item.lease);
    return lists !== undefined && lists.some((list) => list.find(item.key) !== undefined);
  }

  *#visibleFrom(key: string, yieldsNulls: boolean): Generator<Item | null, void, undefined> {
    let items = this.all.fromWith(key, this.#read);
    let hiddenInARow = 0;
    for (;;) {
      const item = items.next().value;
      if (item === undefined) return;
      hiddenInARow = this.isHidden(item) ? hiddenInARow + 1 : 0;
      if (hiddenInARow === 0) {
        yield item;
      } else if (yieldsNulls) {
        yield null;
      }
      if (hiddenInARow < MAX_RUN) continue;

      // After a long run of hidden items, jump over the rest of it.
      const next = this.#skipHiddenBlocks(item.key);
      if (next === null) return;
      if (next !== item.key) items = this.all.fromWith(next, this.#read);
      hiddenInARow = 0;
    }
  }

  /**
   * Returns the key at which a scan that has reached `start` should continue, or null if no visible item follows. It
   * looks at blocks of 128 keys from `start` on, and returns the start of the first block that has a visible item. The
   * search doubles its stride while it finds only hidden items.
   */
  #skipHiddenBlocks(start: string): string | null {
    let from = start;
    let blocks = 1;
    for (;;) {
      const to = this.all.boundAfter(from, blocks);
      if (this.countIn(from, to) > 0) {
        if (blocks === 1) return from;
        blocks = 1;
      } else if (to === "") {
        return null;
      } else {
        from = to;
        blocks = 2 * blocks;
      }
    }
  }

  /**
   * The same search downwards. Returns the upper bound at which a descending scan should continue, or null if no
   * visible item lies below `start`.
   */
  #skipHiddenBlocksBelow(start: string): string | null {
    let to = start;
    let blocks = 1;
    // No key lies below the empty key.
    while (to !== "") {
      const from = this.all.boundBefore(to, blocks);
      if (this.countIn(from, to) > 0) {
        if (blocks === 1) return to;
        blocks = 1;
      } else {
        to = from;
        blocks = 2 * blocks;
      }
    }
    return null;
  }
}

/** The store's present items, which can be changed. It inherits its reads from `VisibleItems`. */
export class ItemMap extends VisibleItems {
  readonly keyRefs: KeyRefs;
  #replacedBytes = 0;
  // These two are the same objects as `all` and `#hidden` in the base class, but with types that allow changes.
  readonly #tree: SortedList<Item>;
  readonly #hiddenLists: Hidden<SortedList<AttachedKey>>;
  #hiddenCount = 0;
  readonly #onPurged: (item: Item) => void;

  /** `onPurged` is called for each lazily deleted item (see `hide` and `cut`) when its memory is released. */
  constructor(onPurged: (item: Item) => void) {
    // The two need each other: `keyRefs` points at records in the map, and the map reports when it moves those records.
    const keyRefs: KeyRefs = new KeyRefs(() => map);
    const map = new SortedList(ITEM_RECORD, { onRebuild: (leaves) => keyRefs.follow(leaves) });
    const lists = new Map<Int64, SortedList<AttachedKey>[]>();
    super(map, lists);
    this.keyRefs = keyRefs;
    this.#tree = map;
    this.#hiddenLists = lists;
    this.#onPurged = (item) => {
      this.#replacedBytes += costOf(item);
      onPurged(item);
    };
  }

  get size(): number {
    return this.#tree.size - this.#hiddenCount;
  }

  get hasHidden(): boolean {
    return this.#hiddenCount > 0;
  }

  /**
   * The bytes of all items and pages that were replaced or freed. The growth of this number since a snapshot was taken
   * bounds the memory that the snapshot keeps alive.
   */
  get replacedBytes(): number {
    return this.#replacedBytes + this.#tree.copiedBytes;
  }

  /** Inserts an item whose key is absent or hidden. */
  add(item: Item): void {
    const old = this.hasHidden ? this.#tree.find(item.key) : undefined;
    if (old !== undefined) {
      for (const list of this.#hiddenLists.get(old.lease) ?? []) list.delete(old);
      this.#deleteHidden(old.lease, [old]);
    }
    this.#tree.add(item);
  }

  /** Adds a page of a snapshot; see `SortedList.append`. */
  append(page: Page<Item>): void {
    this.#tree.append(page);
  }

  replace(item: Item, next: Item): void {
    // This counts even if the record is overwritten in place. The history keeps a copy of the old item, and a snapshot
    // may keep that copy alive.
    this.#replacedBytes += costOf(item);
    this.#tree.add(next);
  }

  delete(item: Item): void {
    this.#replacedBytes += costOf(item);
    this.#tree.delete(item);
  }

  /**
   * Tombstones all items of a lease in one step, and returns them. All must be in this map, which takes ownership of
   * `list`.
   */
  hide(lease: Int64, list: SortedList<AttachedKey>): RemovedItems {
    this.#hiddenLists.set(lease, [...(this.#hiddenLists.get(lease) ?? []), list]);
    this.#hiddenCount += list.size;
    const keys = list.freeze();
    const items = this.#tree.freeze();
    return {
      all: keys,
      countIn: (from, to) => keys.countIn(from, to),
      *from(start) {
        for (const { key } of keys.from(start)) yield items.find(key) as Item;
      },
    };
  }

  /** Frees one block of tombstoned items, and returns how many it held. The map must have at least one tombstone. */
  purgeHidden(): number {
    // Any list will do, so take the first list of the first lease.
    const lease = this.#hiddenLists.keys().next().value as Int64;
    const list = this.#hiddenLists.get(lease)?.[0] as SortedList<AttachedKey>;
    // `SortedList.pop` removes and returns a whole leaf of the list's tree.
    const items = list.pop().map(({ key }) => this.#tree.find(key) as Item);
    this.#deleteHidden(lease, items);
    return items.length;
  }

  /**
   * Deletes a non-empty key range in O(log n). The caller must later call `noteFreed` for each removed item (`all` of
   * the result).
   */
  cut(from: string, to: string): VisibleItems {
    const hidden: Hidden = new Map();
    for (const [lease, lists] of this.#hiddenLists) {
      const removed = lists.filter((list) => list.countIn(from, to) > 0).map((list) => list.cut(from, to));
      if (removed.length > 0) hidden.set(lease, removed);
      for (const { size } of removed) this.#hiddenCount -= size;
      this.#dropEmptyLists(lease);
    }
    return new VisibleItems(this.#tree.cut(from, to), hidden);
  }

  /** Accounts for the freeing of an item that `cut` has already taken out of the tree. */
  noteFreed(item: Item): void {
    this.#onPurged(item);
  }

  /** Returns a copy-on-write snapshot. */
  copy(): VisibleItems {
    const hidden: Hidden = new Map();
    for (const [lease, lists] of this.#hiddenLists) {
      hidden.set(
        lease,
        lists.map((list) => list.freeze()),
      );
    }
    return new VisibleItems(this.#tree.freeze(), hidden);
  }

  /** Deletes hidden items from the tree. The caller has already taken them out of the lease's list. */
  #deleteHidden(lease: Int64, items: readonly Item[]): void {
    for (const item of items) {
      this.#tree.delete(item);
      this.#onPurged(item);
    }
    this.#hiddenCount -= items.length;
    this.#dropEmptyLists(lease);
  }

  #dropEmptyLists(lease: Int64): void {
    const lists = this.#hiddenLists.get(lease)?.filter(({ size }) => size > 0) ?? [];
    if (lists.length === 0) {
      this.#hiddenLists.delete(lease);
    } else {
      this.#hiddenLists.set(lease, lists);
    }
  }
}
