// Lets a lease refer to a long key instead of copying it. An expiry names only leases, so each lease must know its
// keys. But the store's memory estimate allows only 200 bytes per key for that.
//
// A reference is the place of the key's record in a leaf of the store's B+tree: a buffer and an offset. When the tree
// rebuilds a leaf, its records move, so the tree calls `follow` to update the references. The buffer of a deleted range
// is never reused, so its keys stay readable until they are collected.
//
// There are two kinds of reference, because a lease has two forms:
//
//   the lease is                              its reference   is held by
//   a packed record (leases/ttl-leases.ts)    `KeyRef`        this file, under the lease's id
//   an object (leases/granted.ts)             `KeyPointer`    the lease itself (key-pointers.ts)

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
 * Whether a lease refers to a key of this length instead of copying it. A key that is too long for a page needs no
 * reference, because its item is an object, whose string the lease can share.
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

/** Returns an item's lease if its key needs a reference, and otherwise 0. */
function leaseIfKeyNeedsRef(page: Page<Item>, index: number): Int64 {
  const slot = page.slots[index] as number | Item;
  const length = typeof slot === "number" ? keyLengthAt(page.bytes, slot) : slot.key.length;
  return needsKeyRef(length) ? lazyItemAt(page, index).lease : 0;
}

/** Creates both kinds of reference, and keeps them valid while the tree moves its records. */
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
   * Creates the `KeyRef` of a packed lease, if the key needs one and its item has this lease. Returns whether it did.
   * The caller must `delete` the reference before it deletes that item or changes the item's lease.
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
    // Most stores have no references, and `IdMap.get` then returns without hashing the id.
    if (this.#refsByLease.get(lease) !== undefined) this.#refsByLease.delete(lease);
  }

  /**
   * Returns a pointer to the key of a stored item, or undefined if the key needs none. The caller gives the pointer to
   * a lease that is an object.
   */
  pointerTo(item: Item): KeyPointer | undefined {
    if (!needsKeyRef(item.key.length)) return undefined;
    const pointer = new KeyPointer(item);
    // Only the callback of `findWith` sees the item's leaf. Its result is used just to learn that the key was found.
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
    const ref = this.#refsByLease.get(leaseIfKeyNeedsRef(leaf, index));
    if (ref === undefined) return undefined;
    const isSameRecord = ref.holder === leaf.bytes && ref.offset === leaf.slots[index];
    return isSameRecord || keyOf(ref) === leaf.keyAt(index) ? ref : undefined;
  }
}

/**
 * Prepares a page for a snapshot, which cannot save a `KeyRef`. A restore must therefore attach these keys to their
 * leases again. Every release does that for the items that are saved one by one, outside their page. So this turns each
 * leased item whose key needs a reference from a record into an object, which is saved that way.
 */
export function withLongKeysUnpacked(page: Page<Item>): Page<Item> {
  const slots = page.slots.map((slot, i) => (leaseIfKeyNeedsRef(page, i) === 0 ? slot : page.itemAt(i, ITEM_RECORD)));
  return new Page(slots, page.bytes);
}
