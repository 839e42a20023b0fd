// References to the store's items (keys with their values), for reads that find many, such as a large range of etcd's
// API. Most items are stored as packed records in the pages of a B+tree (tree/page.ts).
//
// Decoding an item copies its key and value to V8's heap, which may be much smaller than the store. So a *lazy item*
// leaves its value in the page or in the history until it is read. `ItemRefs` goes further, and keeps only the place of
// each lazy item.
//
// Two cautions apply. A reference into a page is valid only until the next write, unless the page belongs to a frozen
// (copy-on-write) view of the tree. And a lazy item must not be copied with `{ ...item }`, which omits its getters.

import type { Int64 } from "../etcd-commands.js";
import { isAppend, itemBeforeAppend, PastChanges } from "./history/change-log.js";
import { isShort, ITEM_RECORD } from "./items/item-record.js";
import type { Item } from "./items/items.js";
import { NumberList } from "./number-list.js";
import { beforeAppend, type StoredValue } from "./items/stored-value.js";
import type { Page } from "./tree/page.js";
import { HEADER_BYTES, keyAt, keyLengthAt, NO_BYTES, RecordReader, sizeAt, type PageBytes } from "./tree/records.js";

/** Reads every value as an empty one of its type. */
class MetadataReader extends RecordReader {
  override utf8(): string {
    return "";
  }

  override bytes(): Uint8Array {
    return NO_BYTES;
  }
}

const metadataReader = new MetadataReader();

/** Decodes the record at `offset`, with an empty key and an empty value of the right type. */
export function metadataAt(page: PageBytes, offset: number): Item {
  return ITEM_RECORD.read("", metadataReader.open(page, offset));
}

/** A lazy item whose record is at `offset` in a page. items/items.ts describes the fields of an `Item`. */
class PageItem implements Item {
  /** The size of the value. */
  readonly bytes: number;
  readonly version: number;
  /** etcd's clients see `version - base` as the key's version. */
  readonly base: number;
  readonly created: number;
  readonly modified: number;
  readonly lease: Int64;
  readonly isText: boolean;
  readonly page: PageBytes;
  readonly offset: number;
  readonly valueStart: number;
  #key: string | undefined;

  constructor(page: PageBytes, offset: number, key?: string) {
    const item = metadataAt(page, offset);
    this.#key = key;
    this.bytes = item.bytes;
    this.version = item.version;
    this.base = item.base;
    this.created = item.created;
    this.modified = item.modified;
    this.lease = item.lease;
    // `metadataAt` returns "" in place of any text, and an empty array in place of any bytes.
    this.isText = item.value === "";
    this.page = page;
    this.offset = offset;
    this.valueStart = offset + sizeAt(page, offset) - item.bytes;
  }

  get key(): string {
    return (this.#key ??= keyAt(this.page, this.offset));
  }

  get value(): StoredValue {
    return this.isText ? this.page.utf8Slice(this.valueStart, this.valueStart + this.bytes) : this.view().slice();
  }

  view(): Uint8Array {
    const { page, valueStart, bytes } = this;
    return new Uint8Array(page.buffer, page.byteOffset + valueStart, bytes);
  }
}

/**
 * A lazy item that is a key's state before the change at `index` of the history.
 *
 * The history usually has the old value. But for an append it has only the old length: if "ab" became "abc", it has 2.
 * The value is then a prefix of that of `cutFrom`, an item of the same key from after the append.
 */
class PastItem implements Item {
  readonly key: string;
  readonly bytes: number;
  readonly version: number;
  readonly base: number;
  readonly created: number;
  readonly modified: number;
  readonly lease: Int64;
  readonly changes: PastChanges;
  readonly index: number;
  /** Undefined unless the change is an append. */
  readonly cutFrom: Item | undefined;

  constructor(before: Item, changes: PastChanges, index: number, cutFrom?: Item) {
    this.key = cutFrom?.key ?? before.key;
    this.bytes = before.bytes;
    this.version = before.version;
    this.base = before.base;
    this.created = before.created;
    this.modified = before.modified;
    this.lease = before.lease;
    this.changes = changes;
    this.index = index;
    this.cutFrom = cutFrom;
  }

  get value(): StoredValue {
    const { before, appendedAt } = this.changes.at(this.index);
    return this.cutFrom === undefined ? (before as Item).value : beforeAppend(this.cutFrom.value, appendedAt);
  }
}

/** Like `Page.itemAt`, without copying the value. */
export function lazyItemAt({ slots, bytes }: Page<Item>, index: number, key?: string): Item {
  const slot = slots[index] as number | Item;
  return typeof slot === "number" ? new PageItem(bytes, slot, key) : slot;
}

/**
 * Returns a key's state before the change at `index`, or null if the key was absent. An append records only the old
 * length. So if the change is an append, `getLaterItem` must return the key's item after it, or after further appends.
 *
 * Only a short item becomes lazy, because reading it from a packed record makes a copy. A long item is never packed, so
 * it can be shared as it is.
 */
export function lazyItemBefore(changes: PastChanges, index: number, getLaterItem?: () => Item): Item | null {
  const { before, appendedAt } = changes.at(index);
  if (before === null) return null;
  if (!isAppend(appendedAt)) return isShort(before.key, before.bytes) ? new PastItem(before, changes, index) : before;

  // The caller must pass `getLaterItem` if the change can be an append.
  const later = getLaterItem?.() as Item;
  const item = itemBeforeAppend(before, appendedAt, later.value);
  if (!isShort(later.key, later.bytes)) return item;

  // The later item may itself be cut from a still later one. Refer to that one directly, so that no chain forms.
  const stillLater = later instanceof PastItem ? later.cutFrom : undefined;
  return new PastItem(item, changes, index, stillLater ?? later);
}

/**
 * Returns a value without copying it, for an encoder. The result may be a view of a page, so the caller must not keep
 * it or pass it on. Such a view has the UTF-8 bytes if the value is text.
 */
export function borrowValue(item: Item): StoredValue {
  return item instanceof PageItem ? item.view() : item.value;
}

/** Like `item.key < bound`, without decoding the key. */
export function isBelow(item: Item, bound: string): boolean {
  if (!(item instanceof PageItem)) return item.key < bound;
  const { page, offset } = item;
  const length = keyLengthAt(page, offset);
  for (let i = 0; i < length && i < bound.length; i++) {
    const order = (page[offset + HEADER_BYTES + i] as number) - bound.charCodeAt(i);
    if (order !== 0) return order < 0;
  }
  return length < bound.length;
}

/** Compares two values in byte order if both are in pages, and otherwise returns undefined. */
export function compareInPages(a: Item, b: Item): number | undefined {
  if (!(a instanceof PageItem && b instanceof PageItem)) return undefined;
  for (let i = 0; i < a.bytes && i < b.bytes; i++) {
    const order = (a.page[a.valueStart + i] as number) - (b.page[b.valueStart + i] as number);
    if (order !== 0) return order;
  }
  return a.bytes - b.bytes;
}

/** A page or a history with the records of many items, or one item that is an object anyway. */
type Holder = PageBytes | PastChanges | Item;

/** A list of items that takes no room on the heap for a lazy item, and a pointer for any other. */
export class ItemRefs {
  readonly #holders: Holder[] = [];
  /** Two numbers for each item: the index of its holder, and its position in that. */
  readonly #places = new NumberList();
  /** The permutation that `reorder` has set, if any. */
  #indexOf: ((index: number) => number) | undefined;

  get length(): number {
    return this.#places.length >>> 1;
  }

  /** Returns the new length. */
  push(item: Item): number {
    if (item instanceof PageItem) {
      this.#add(item.page, item.offset);
    } else if (item instanceof PastItem && item.cutFrom === undefined) {
      // Its place in the history is enough to rebuild the item. After an append, that would also take the later item.
      this.#add(item.changes, item.index);
    } else {
      this.#add(item, 0);
    }
    return this.length;
  }

  #add(holder: Holder, position: number): void {
    if (this.#holders.at(-1) !== holder) this.#holders.push(holder);
    this.#places.push(this.#holders.length - 1);
    this.#places.push(position);
  }

  at(index: number): Item {
    const place = 2 * (this.#indexOf?.(index) ?? index);
    const holder = this.#holders[this.#places.at(place)] as Holder;
    const position = this.#places.at(place + 1);
    if (ArrayBuffer.isView(holder)) return new PageItem(holder, position);
    return holder instanceof PastChanges ? (lazyItemBefore(holder, position) as Item) : holder;
  }

  /** Permutes a complete list in O(1). `indexOf` maps each new index to the one at which the item was pushed. */
  reorder(indexOf: (index: number) => number): void {
    this.#indexOf = indexOf;
  }

  map<T>(convert: (item: Item) => T): T[] {
    const results = new Array<T>(this.length);
    for (let index = 0; index < results.length; index++) results[index] = convert(this.at(index));
    return results;
  }
}
