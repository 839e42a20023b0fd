// Replays the `key` bucket of etcd's database file, which has a row for each version of each key, into an index of the
// live keys and an undo log. Both hold the position of a row instead of its value, so their memory depends on the
// number of keys and not on the size of the file.
//
// The *mark* is the revision of etcd's last compaction. The file has the changes at the mark, but not the keys as they
// were before those changes.
//
// etcd counts each key's versions from 1, whereas in kvraft a new key's version starts above that of every deleted key.
// So an item has a `base`, the highest deleted version at its creation, and its `version` is `base` plus etcd's
// version.

import {
  bytesOf,
  heapBytesOf,
  isShort,
  ITEM_BYTES,
  offHeapBytesOf,
  pastOf,
  Surcharge,
  surchargeOf,
} from "../../kvraft/internal.js";
import type { ByteString, Item } from "../../kvraft/internal.js";
import { ChunkedArray, KeyMap, KeySet, utf8Length } from "../../runtime/index.js";
import { MIN_SERVING_VERSION } from "../../service/internal.js";
import { MARK_SENTINEL } from "./format.js";
import { damage } from "./read-file.js";
import { isTombstone, keyValueOf, MAX_NUMBER, revisionOf } from "./read-rows.js";
import type { Row } from "./read-tree.js";

/** Memory as a node counts it, and the part of it that lies on V8's heap. */
export interface Memory {
  readonly bytes: number;
  readonly heapBytes: number;
}

/** An item whose value is still in the file. As in any `Item`, `bytes` is the size of that value. */
export interface IndexedItem extends Omit<Item, "value" | "lease"> {
  lease: Item["lease"];
  /** The offset and the size of the item's row in the file. */
  readonly position: number;
  readonly rowBytes: number;
  /** The memory of the item without its lease, and how much of that takes no room on the heap. */
  readonly memoryBytes: number;
  readonly offHeapBytes: number;
}

/** An undo record: `revision` has changed `key`, whose item was `before` until then, or null if the key was absent. */
export interface Change {
  readonly revision: number;
  readonly key: ByteString;
  readonly before: IndexedItem | null;
}

/** The history may use the part of `memory` that the live keys do not need. It may always use `minBytes`. */
export interface HistoryBudget {
  readonly memory: Memory;
  readonly minBytes: number;
}

/** The fixed memory of an undo record (the store's `Past`), measured on a record without a key and an item. */
const UNDO_RECORD_BYTES = pastOf(0, "", null).bytes;

/** A running total of memory. Each method adds to it if `sign` is 1, and subtracts from it if `sign` is -1. */
class Tally implements Memory {
  bytes = 0;
  heapBytes = 0;

  countHeap(sign: 1 | -1, bytes: number): void {
    this.bytes += sign * bytes;
    this.heapBytes += sign * bytes;
  }

  countItem(sign: 1 | -1, item: IndexedItem): void {
    this.#countWithoutLease(sign, item);
    if (item.lease !== 0) this.countHeap(sign, Surcharge.leasedKey);
  }

  countChange(sign: 1 | -1, { key, before }: Change): void {
    this.countHeap(sign, UNDO_RECORD_BYTES);
    // As in `pastOf`: an item includes its key, and a record without an item pays two bytes for each character.
    if (before === null) {
      this.countHeap(sign, 2 * key.length);
    } else {
      this.#countWithoutLease(sign, before);
    }
  }

  #countWithoutLease(sign: 1 | -1, { memoryBytes, offHeapBytes }: IndexedItem): void {
    this.bytes += sign * memoryBytes;
    this.heapBytes += sign * (memoryBytes - offHeapBytes);
  }
}

/** Returns the memory of keys and leases in a node, which packs the short items into pages. */
export function memoryInNode(items: readonly IndexedItem[], leaseCount: number): Memory {
  const tally = new Tally();
  tally.countHeap(1, leaseCount * Surcharge.lease);
  for (const item of items) {
    const { key, bytes, lease } = item;
    if (isShort(key, bytes)) {
      // The item will be a packed record in a page. Its memory depends on the value's size (`bytes`) and not on whether
      // the value is text, so an empty value can stand in for the real one.
      const record = { key, value: "", bytes, lease };
      tally.bytes += bytesOf(record, MIN_SERVING_VERSION);
      tally.heapBytes += heapBytesOf(record, MIN_SERVING_VERSION);
    } else {
      tally.countItem(1, item);
    }
  }
  return tally;
}

export class KeyIndex {
  readonly items = new KeyMap<IndexedItem>();
  /**
   * The memory of the live keys. A node packs short items into pages, but this index holds each as an object. They are
   * counted as objects, so that the history leaves room for the index.
   */
  readonly liveMemory = new Tally();
  readonly historyMemory = new Tally();
  revision: number;
  /** The highest version of a deleted key, and of any key. */
  deletedVersion = 0;
  highestVersion = 0;
  readonly #changes = new ChunkedArray<Change>(0);
  readonly budget: HistoryBudget | null;
  /** The keys that the current revision has changed. */
  #changedKeys = new KeySet();
  readonly #compactionMark: number;
  /**
   * The first revision whose changes are all in the undo log. It begins at the mark, and rises as records are dropped.
   */
  #firstKept: number;

  /** `compacted` is etcd's compaction mark, or -1. Without a budget, no history is kept. */
  constructor(compacted: number, budget: HistoryBudget | null) {
    this.revision = Math.max(1, compacted);
    this.#compactionMark = Math.max(0, compacted);
    this.#firstKept = this.#compactionMark;
    this.budget = budget;
    // The changes at the mark are kept for a later export to etcd's format, behind a sentinel record. The history drops
    // its oldest records first, so as long as it has the sentinel, it has all those changes.
    if (compacted > 0) this.#appendToUndoLog({ revision: compacted, key: MARK_SENTINEL, before: null });
  }

  /**
   * The first revision that can be undone. The mark is kept but cannot be undone, as the file lacks the earlier keys.
   */
  get oldest(): number {
    return Math.max(this.#firstKept, this.#compactionMark + 1);
  }

  get changes(): readonly Change[] {
    return this.#changes.slice(this.#firstIndex, this.#changes.last) as Change[];
  }

  /** The index of the oldest record in `#changes`, whose `base` is the last index that it has dropped. */
  get #firstIndex(): number {
    return this.#changes.base + 1;
  }

  /** Applies the next row. @throws EtcdFileError */
  add(row: Row): void {
    const revision = revisionOf(row.key, row.position);
    if (revision > this.revision) this.#changedKeys = new KeySet();
    this.revision = Math.max(this.revision, revision);

    const keyValue = keyValueOf(row);
    const { key } = keyValue;
    // A row without a key only raises the revision, and etcd ignores the rows of revision 0.
    if (key === "" || revision === 0) return;

    const before = this.items.get(key) ?? null;
    if (!isTombstone(row.key)) {
      this.#put(before, this.#itemOf(row, keyValue, revision, before));
    } else if (before !== null) {
      this.#countDeletion(before);
      this.items.delete(key);
    } else if (revision !== this.#compactionMark) {
      // The delete of an unknown key changes nothing. But at the mark the delete is real, and goes into the undo log:
      // the key is unknown only because the compaction has removed its earlier rows.
      return;
    }
    this.#appendToUndoLog({ revision, key: before?.key ?? key, before });
  }

  /** Validates the row of a put, and returns the item that replaces `before`. @throws EtcdFileError */
  #itemOf(
    row: Row,
    keyValue: ReturnType<typeof keyValueOf>,
    revision: number,
    before: IndexedItem | null,
  ): IndexedItem {
    const { key, createRevision: created, modRevision: modified, version, value, lease } = keyValue;
    // The same creation revision means an update. Another one means that the key was deleted and created again.
    const isUpdate = before?.created === created;
    const base = isUpdate ? before.base : Math.max(this.deletedVersion, before?.version ?? 0);

    // The row must agree with the revision under which it is stored, and its version must be in range.
    const { position } = row;
    if (modified !== revision || created < 0 || created > revision || version < 1 || base + version > MAX_NUMBER) {
      throw damage(`the row at byte ${position} has revisions or a version that do not fit revision ${revision}`);
    }

    const bytes = typeof value === "string" ? utf8Length(value) : value.length;
    return {
      // The two strings are equal. Reusing the earlier one lets all versions of a key share its memory.
      key: before?.key ?? key,
      bytes,
      version: base + version,
      base,
      created,
      modified,
      lease,
      position,
      rowBytes: row.value.length,
      memoryBytes: ITEM_BYTES + key.length + bytes + surchargeOf(value, bytes),
      offHeapBytes: offHeapBytesOf(value, bytes),
    };
  }

  #put(before: IndexedItem | null, item: IndexedItem): void {
    if (before?.created === item.created) {
      this.liveMemory.countItem(-1, before);
    } else if (before !== null) {
      this.#countDeletion(before);
    }
    this.items.set(item.key, item);
    this.liveMemory.countItem(1, item);
    this.highestVersion = Math.max(this.highestVersion, item.version);
  }

  /** Accounts for a key that was deleted. */
  #countDeletion(item: IndexedItem): void {
    this.liveMemory.countItem(-1, item);
    this.deletedVersion = Math.max(this.deletedVersion, item.version);
  }

  /** Keeps a key's first change in each revision, and drops the oldest revisions that exceed the budget. */
  #appendToUndoLog(change: Change): void {
    if (this.budget === null || change.revision < this.#firstKept || this.#changedKeys.has(change.key)) return;
    const changes = this.#changes;
    this.#changedKeys.add(change.key);
    changes.set(changes.last + 1, change);
    this.historyMemory.countChange(1, change);

    while (this.#firstIndex <= changes.last) {
      const first = changes.at(this.#firstIndex) as Change;
      // Once a revision has lost a record, its other records are dropped too, even if the history fits by then.
      const isIncomplete = first.revision < this.#firstKept;
      if (!isIncomplete && this.#historyFits(this.budget)) return;
      this.#firstKept = first.revision + 1;
      this.historyMemory.countChange(-1, first);
      changes.drop(this.#firstIndex);
    }
  }

  #historyFits({ memory, minBytes }: HistoryBudget): boolean {
    const { liveMemory: live, historyMemory: history } = this;
    if (history.bytes <= minBytes) return true;
    return live.bytes + history.bytes <= memory.bytes && live.heapBytes + history.heapBytes <= memory.heapBytes;
  }
}
