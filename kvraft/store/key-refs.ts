// Finds the key that belongs to a TTL, if that key is too long to copy. Each TTL is a lease that is dedicated to one
// key (leases/ttl-leases.ts), and the key is a record in a leaf of the store's B+tree.
//
// An expiry names only leases, so each TTL must know its key. The store's memory estimate allows at most 200 bytes per
// key for that, which the copy of a long key would exceed. In place of a long key, a TTL therefore has a pointer to the
// item's own record. The tree reuses a buffer only when it rebuilds a leaf, and the pointers follow their records then.
// The buffer of a deleted range is never reused, so its keys stay readable until they are collected.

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

/** A copy of a key of up to this length fits into what the memory estimate allows for a lease. */
const MAX_COPIED_KEY = 160;

/**
 * Whether a lease refers to a key of this length instead of copying it. This file calls such a key *long*. An even
 * longer key, which does not fit into a page, needs no reference: its item is an object, and shares its string with the
 * lease.
 */
export const needsKeyRef = (length: number): boolean => length > MAX_COPIED_KEY && length <= MAX_PACKED_KEY;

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
  return needsKeyRef(length) ? lazyItemAt(page, index).lease : 0;
}

/**
 * Keeps the leases' references to long keys valid while the tree moves its records. There are two kinds of reference. A
 * lease that is a packed record cannot hold an object, so its `KeyRef` is kept here, under the lease's id. A lease that
 * is an object holds its own `KeyPointer`s (key-pointers.ts).
 */
export class KeyRefs {
  readonly #pointersOfObjectLeases = new KeyPointers();
  readonly #refsByLease = new IdMap<KeyRef>();
  readonly #items: () => SortedItems<Item>;

  constructor(items: () => SortedItems<Item>) {
    this.#items = items;
  }

  get size(): number {
    return this.#refsByLease.size;
  }

  get(lease: Int64): string | undefined {
    const ref = this.#refsByLease.get(lease);
    return ref && keyOf(ref);
  }

  /**
   * Points a lease at its key, if that is long and its item has the lease. Returns whether it did. The caller must
   * delete the pointer before it deletes that item or changes its lease.
   */
  add(lease: Int64, key: string): boolean {
    if (!needsKeyRef(key.length)) return false;
    const ref: KeyRef = { holder: key, offset: 0 };
    // The callback is the only place that sees the item's leaf, so it also aims the reference.
    const item = this.#items().findWith(key, (leaf, index) => {
      pointAt(ref, leaf, index);
      return lazyItemAt(leaf, index);
    });
    if (item?.lease !== lease) return false;
    this.#refsByLease.set(lease, ref);
    return true;
  }

  delete(lease: Int64): void {
    if (this.#refsByLease.get(lease) !== undefined) this.#refsByLease.delete(lease);
  }

  /**
   * Returns a pointer to the key of a stored item, or undefined if the key needs none. The caller gives the pointer to
   * a lease that is an object.
   */
  pointerTo(item: Item): KeyPointer | undefined {
    if (!needsKeyRef(item.key.length)) return undefined;
    const pointer = new KeyPointer(item);
    const found = this.#items().findWith(item.key, (leaf, index) => {
      this.#pointersOfObjectLeases.point(pointer, leaf, index);
      return item;
    });
    return found && pointer;
  }

  /**
   * The tree calls this before it rebuilds `oldLeaves`. Afterwards it calls the returned function with the new leaves,
   * which hold the same items in the same order. That function moves each reference to its item's new record.
   */
  follow(oldLeaves: readonly Leaf<Item>[]): (leaves: readonly Leaf<Item>[]) => void {
    const moveRefs = this.#followRefs(oldLeaves);
    const movePointers = this.#pointersOfObjectLeases.follow(oldLeaves);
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

  /**
   * Returns the reference that points at this item, if there is one. The lease's id alone does not identify the item: a
   * client may put a second key with the same lease, and that key enters the tree before the lease learns of it.
   */
  #refTo(leaf: Leaf<Item>, index: number): KeyRef | undefined {
    const ref = this.#refsByLease.get(leaseOfLongKey(leaf, index));
    if (ref === undefined) return undefined;
    const isSameRecord = ref.holder === leaf.bytes && ref.offset === leaf.slots[index];
    return isSameRecord || keyOf(ref) === leaf.keyAt(index) ? ref : undefined;
  }
}

/**
 * Returns a page in which each leased item with a long key is an object. A snapshot then saves such an item as a
 * separate row, outside the page. The saved record of its TTL does not name the key, so the restore must attach the
 * item to its lease, and every release of kvraft does that for the items in rows.
 */
export function withLongKeysUnpacked(page: Page<Item>): Page<Item> {
  const slots = page.slots.map((slot, i) => (leaseOfLongKey(page, i) === 0 ? slot : page.itemAt(i, ITEM_RECORD)));
  return new Page(slots, page.bytes);
}
