// Finds the key that belongs to a TTL, if that key is too long to copy. Each TTL is a lease that is dedicated to one
// key (leases/ttl-leases.ts), and the key is a record in a leaf of the store's B+tree.
//
// An expiry names only leases, so each TTL must know its key. The store counts at most 200 bytes for that. In place of
// a long key, a TTL therefore has a pointer to the item's own record. The tree reuses a buffer only when it rebuilds a
// leaf, and the pointers follow their records then. The buffer of a deleted range is never reused, so its keys stay
// readable until they are collected.

import type { Int64 } from "../etcd-commands.js";
import { IdMap } from "./id-map.js";
import { ITEM_RECORD } from "./items/item-record.js";
import { lazyItemAt } from "./item-refs.js";
import type { Item } from "./items/items.js";
import { KeyPointer, KeyPointers } from "./key-pointers.js";
import type { Leaf } from "./tree/leaf.js";
import { Page } from "./tree/page.js";
import { keyAt, keyLengthAt, MAX_PACKED_KEY, type PageBytes } from "./tree/records.js";
import type { SortedItems } from "./tree/sorted-items.js";

/** A copy of a key of up to this length takes about what the store counts for it. */
const MAX_COPIED_KEY = 160;

/**
 * Whether a key needs a pointer. A key that is too long for a page needs none: its item and its lease share one string.
 */
export const isLongKey = (length: number): boolean => length > MAX_COPIED_KEY && length <= MAX_PACKED_KEY;

/** The record at `offset` in a page, or the key of an item that has no record. */
interface KeyRef {
  holder: PageBytes | string;
  offset: number;
}

const keyOf = ({ holder, offset }: KeyRef): string => (typeof holder === "string" ? holder : keyAt(holder, offset));

function pointAt(ref: KeyRef, { slots, bytes }: Page<Item>, index: number): void {
  const slot = slots[index] as number | Item;
  ref.holder = typeof slot === "number" ? bytes : slot.key;
  ref.offset = typeof slot === "number" ? slot : 0;
}

/** Returns the lease of an item with a long key, and 0 for any other item. */
function leaseOfLongKey(page: Page<Item>, index: number): Int64 {
  const slot = page.slots[index] as number | Item;
  const length = typeof slot === "number" ? keyLengthAt(page.bytes, slot) : slot.key.length;
  return isLongKey(length) ? lazyItemAt(page, index).lease : 0;
}

export class KeyRefs {
  readonly #pointers = new KeyPointers();
  readonly #refs = new IdMap<KeyRef>();
  readonly #items: () => SortedItems<Item>;

  constructor(items: () => SortedItems<Item>) {
    this.#items = items;
  }

  get size(): number {
    return this.#refs.size;
  }

  get(lease: Int64): string | undefined {
    const ref = this.#refs.get(lease);
    return ref && keyOf(ref);
  }

  /**
   * Points a lease at its key, if that is long and its item has the lease. Returns whether it did. The caller must
   * delete the pointer before it deletes that item or changes its lease.
   */
  add(lease: Int64, key: string): boolean {
    if (!isLongKey(key.length)) return false;
    const ref: KeyRef = { holder: key, offset: 0 };
    const item = this.#items().findWith(key, (leaf, index) => {
      pointAt(ref, leaf, index);
      return lazyItemAt(leaf, index);
    });
    if (item?.lease !== lease) return false;
    this.#refs.set(lease, ref);
    return true;
  }

  delete(lease: Int64): void {
    if (this.#refs.get(lease) !== undefined) this.#refs.delete(lease);
  }

  /**
   * Returns a pointer to a stored item's key, if that is long. It is for a lease that is an object, and can hold it.
   */
  pointerTo(item: Item): KeyPointer | undefined {
    if (!isLongKey(item.key.length)) return undefined;
    const pointer = new KeyPointer(item);
    const found = this.#items().findWith(item.key, (leaf, index) => {
      this.#pointers.point(pointer, leaf, index);
      return item;
    });
    return found && pointer;
  }

  /** See `Schema.onRebuild`. */
  follow(oldLeaves: readonly Leaf<Item>[]): (leaves: readonly Leaf<Item>[]) => void {
    const moveRefs = this.#followRefs(oldLeaves);
    const movePointers = this.#pointers.follow(oldLeaves);
    return (leaves) => {
      moveRefs?.(leaves);
      movePointers?.(leaves);
    };
  }

  #followRefs(oldLeaves: readonly Leaf<Item>[]): ((leaves: readonly Leaf<Item>[]) => void) | undefined {
    if (this.size === 0) return undefined;
    const refs = oldLeaves.flatMap((leaf) => leaf.slots.map((_, index) => this.#refTo(leaf, index)));
    return (leaves) => {
      let position = 0;
      for (const leaf of leaves) {
        for (let index = 0; index < leaf.size; index++) {
          const ref = refs[position++];
          if (ref !== undefined) pointAt(ref, leaf, index);
        }
      }
    };
  }

  /** A second key may have the same lease for a moment, so the id alone does not identify the item. */
  #refTo(leaf: Leaf<Item>, index: number): KeyRef | undefined {
    const ref = this.#refs.get(leaseOfLongKey(leaf, index));
    if (ref === undefined) return undefined;
    const isSameRecord = ref.holder === leaf.bytes && ref.offset === leaf.slots[index];
    return isSameRecord || keyOf(ref) === leaf.keyAt(index) ? ref : undefined;
  }
}

/**
 * Returns a page in which each leased item with a long key is an object. A snapshot saves those as rows, because the
 * restore of every release attaches a row to its lease.
 */
export function withLongKeysUnpacked(page: Page<Item>): Page<Item> {
  const slots = page.slots.map((slot, i) => (leaseOfLongKey(page, i) === 0 ? slot : page.itemAt(i, ITEM_RECORD)));
  return new Page(slots, page.bytes);
}
