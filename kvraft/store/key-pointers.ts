// Saves memory for long keys that are attached to a lease. A lease must know its keys. In place of a copy of a long
// key, it holds a pointer to the key's record in the store's B+tree (tree/leaf.ts).
//
// This file serves the leases that are JavaScript objects (leases/granted.ts), which hold their pointers themselves.
//
// A record keeps its key until the tree rebuilds its leaf and reuses the buffer. So each buffer knows the pointers into
// it. At a rebuild they follow their records, and one whose record is gone takes a copy of its key. A pointer is
// therefore valid for as long as a lease or a frozen view holds it, and needs no release.

import { metadataAt } from "./item-refs.js";
import type { Item } from "./items/items.js";
import type { Leaf } from "./tree/leaf.js";
import { keyAt, type PageBytes } from "./tree/records.js";

/** The key of one version of an item. */
export class KeyPointer {
  // A lease keeps its keys in a B+tree of its own, which needs these two fields of each key's item.
  readonly version: number;
  readonly modified: number;
  /** The buffer with the record at `offset`, or the key itself. */
  holder: PageBytes | string;
  offset = 0;

  constructor({ key, version, modified }: Item) {
    this.version = version;
    this.modified = modified;
    this.holder = key;
  }

  get key(): string {
    return typeof this.holder === "string" ? this.holder : keyAt(this.holder, this.offset);
  }

  /** Makes the pointer independent of its buffer. */
  copyKey(): void {
    this.holder = this.key;
  }
}

export class KeyPointers {
  /** A record has at most one pointer, so overwrites in place do not grow these lists. */
  readonly #byBuffer = new WeakMap<PageBytes, KeyPointer[]>();

  /**
   * Points at the item at `index` of a leaf. A leaf's slot is either the offset of a record, or the item as an object.
   * In the second case the pointer shares the object's string.
   */
  point(pointer: KeyPointer, { bytes, slots }: Leaf<Item>, index: number): void {
    const slot = slots[index] as number | Item;
    if (typeof slot !== "number") {
      pointer.holder = slot.key;
      return;
    }

    let pointers = this.#byBuffer.get(bytes);
    if (pointers === undefined) {
      pointers = [];
      this.#byBuffer.set(bytes, pointers);
    }

    const previous = pointers.findIndex(({ offset }) => offset === slot);
    if (previous < 0) {
      pointers.push(pointer);
    } else {
      // The record's previous pointer is no longer tracked from now on, so it needs its own copy of the key.
      const replaced = pointers[previous];
      pointers[previous] = pointer;
      replaced?.copyKey();
    }
    pointer.holder = bytes;
    pointer.offset = slot;
  }

  /**
   * The tree calls this before it rebuilds `oldLeaves`. Afterwards it calls the returned function with the new leaves,
   * which hold the same items in the same order. That function moves each pointer to its item's new record.
   */
  follow(oldLeaves: readonly Leaf<Item>[]): ((leaves: readonly Leaf<Item>[]) => void) | undefined {
    if (!oldLeaves.some(({ bytes }) => this.#byBuffer.has(bytes))) return undefined;
    const pointers = oldLeaves.flatMap((leaf) => this.#takeFrom(leaf));
    return (leaves) => {
      let position = 0;
      for (const leaf of leaves) {
        for (let index = 0; index < leaf.size; index++) {
          const pointer = pointers[position++];
          if (pointer !== undefined) this.point(pointer, leaf, index);
        }
      }
    };
  }

  /** Forgets a leaf's buffer, and returns the pointer of each slot whose item still has a lease. */
  #takeFrom({ bytes, slots }: Leaf<Item>): (KeyPointer | undefined)[] {
    const bySlot = slots.map((): KeyPointer | undefined => undefined);
    for (const pointer of this.#byBuffer.get(bytes) ?? []) {
      const index = slots.indexOf(pointer.offset);
      if (index >= 0 && metadataAt(bytes, pointer.offset).lease !== 0) {
        bySlot[index] = pointer;
      } else {
        pointer.copyKey();
      }
    }
    this.#byBuffer.delete(bytes);
    return bySlot;
  }
}
