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
import { SINCE } from "../../service/internal.js";
import { MARK_SENTINEL } from "./format.js";
import { damage } from "./read-file.js";
import { isTombstone, keyValueOf, MAX_NUMBER, revisionOf } from "./read-rows.js";
import type { Row } from "./read-tree.js";

/** Memory as a node counts it, and the part of it that lies on V8's heap. */
export interface Memory {
  readonly bytes: number;
  readonly heapBytes: number;
}

/** An item whose value is still in the file, in the row of `length` bytes at `position`. */
export interface IndexedItem extends Omit<Item, "value" | "lease"> {
  lease: Item["lease"];
  readonly position: number;
  readonly length: number;
  /** The memory of the item without its lease, and how much of that takes no room on the heap. */
  readonly cost: number;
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

  /** Counts an item, if there is one, and `moreBytes` on the heap. */
  count(sign: 1 | -1, item: IndexedItem | null, moreBytes: number): void {
    const bytes = (item?.cost ?? 0) + moreBytes;
    this.bytes += sign * bytes;
    this.heapBytes += sign * (bytes - (item?.offHeapBytes ?? 0));
  }

  countItem(sign: 1 | -1, item: IndexedItem): void {
    this.count(sign, item, item.lease === 0 ? 0 : Surcharge.leasedKey);
  }

  countChange(sign: 1 | -1, { key, before }: Change): void {
    // As in `pastOf`: an item's cost includes its key, and a record without an item pays two bytes for each character.
    this.count(sign, before, UNDO_RECORD_BYTES + (before === null ? 2 * key.length : 0));
  }
}

/** Returns the memory of keys and leases in a node, which packs the short items into pages. */
export function memoryInNode(items: readonly IndexedItem[], leaseCount: number): Memory {
  const tally = new Tally();
  tally.count(1, null, leaseCount * Surcharge.lease);
  for (const item of items) {
    const { key, bytes, lease } = item;
    if (isShort(key, bytes)) {
      // The item will be a packed record in a page. Its memory depends on the value's size (`bytes`) and not on whether
      // the value is text, so an empty value can stand in for the real one.
      const record = { key, value: "", bytes, lease };
      tally.bytes += bytesOf(record, SINCE.packedPages);
      tally.heapBytes += heapBytesOf(record, SINCE.packedPages);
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
  readonly state = new Tally();
  readonly history = new Tally();
  revision: number;
  /** The highest version of a deleted key, and of any key. */
  deletedVersion = 0;
  highestVersion = 0;
  readonly #changes = new ChunkedArray<Change>(0);
  readonly budget: HistoryBudget | null;
  /** The keys that the current revision has changed. */
  #changedKeys = new KeySet();
  readonly #compactionMark: number;
  /** The first revision whose changes are all in the undo log. */
  #firstKept: number;

  /** `compacted` is etcd's compaction mark, or -1. Without a budget, no history is kept. */
  constructor(compacted: number, budget: HistoryBudget | null) {
    this.revision = Math.max(1, compacted);
    this.#compactionMark = Math.max(0, compacted);
    this.#firstKept = this.#compactionMark;
    this.budget = budget;
    // The sentinel precedes the changes at the mark. While it is in the history, those are complete (see format.ts).
    if (compacted > 0) this.#appendToUndoLog({ revision: compacted, key: MARK_SENTINEL, before: null });
  }

  /** The first revision that can be undone. The file lacks the keys as they were before the mark. */
  get oldest(): number {
    return Math.max(this.#firstKept, this.#compactionMark + 1);
  }

  get changes(): readonly Change[] {
    return this.#changes.slice(this.#changes.base + 1, this.#changes.last) as Change[];
  }

  /** Applies the next row. @throws EtcdFileError */
  add(row: Row): void {
    const { position } = row;
    const revision = revisionOf(row.key, position);
    if (revision > this.revision) this.#changedKeys = new KeySet();
    this.revision = Math.max(this.revision, revision);

    const { key, createRevision: created, modRevision: modified, version, value, lease } = keyValueOf(row);
    // A row without a key only raises the revision, and etcd ignores the rows of revision 0.
    if (key === "" || revision === 0) return;

    const before = this.items.get(key) ?? null;
    if (isTombstone(row.key)) {
      if (before !== null) {
        this.#countDeletion(before);
      } else if (revision !== this.#compactionMark) {
        // The delete of an unknown key changes nothing. But at the mark the delete is real, and goes into the undo log:
        // the key is unknown only because the compaction has removed its earlier rows.
        return;
      }
      this.items.delete(key);
    } else {
      // The same creation revision means an update. Another one means that the key was deleted and created again.
      if (before?.created === created) {
        this.state.countItem(-1, before);
      } else if (before !== null) {
        this.#countDeletion(before);
      }
      const base = before?.created === created ? before.base : this.deletedVersion;

      // The row must agree with the revision under which it is stored, and its version must be in range.
      if (modified !== revision || created < 0 || created > revision || version < 1 || base + version > MAX_NUMBER) {
        throw damage(`the row at byte ${position} has revisions or a version that do not fit revision ${revision}`);
      }

      const bytes = typeof value === "string" ? utf8Length(value) : value.length;
      const item: IndexedItem = {
        // The two strings are equal. Reusing the earlier one lets all versions of a key share its memory.
        key: before?.key ?? key,
        bytes,
        version: base + version,
        base,
        created,
        modified,
        lease,
        position,
        length: row.value.length,
        cost: ITEM_BYTES + key.length + bytes + surchargeOf(value, bytes),
        offHeapBytes: offHeapBytesOf(value, bytes),
      };
      this.items.set(key, item);
      this.state.countItem(1, item);
      this.highestVersion = Math.max(this.highestVersion, item.version);
    }
    this.#appendToUndoLog({ revision, key: before?.key ?? key, before });
  }

  /** Accounts for a key that was deleted. */
  #countDeletion(item: IndexedItem): void {
    this.state.countItem(-1, item);
    this.deletedVersion = Math.max(this.deletedVersion, item.version);
  }

  /** Keeps a key's first change in each revision, and drops the oldest revisions that exceed the budget. */
  #appendToUndoLog(change: Change): void {
    if (this.budget === null || change.revision < this.#firstKept || this.#changedKeys.has(change.key)) return;
    const { state, history } = this;
    const { memory, minBytes } = this.budget;
    const changes = this.#changes;
    this.#changedKeys.add(change.key);
    changes.set(changes.last + 1, change);
    history.countChange(1, change);

    // Drop the oldest records until the history fits. Dropping a record moves `#firstKept` past its revision, so the
    // loop goes on to drop the rest of that revision, even if the history fits by then.
    while (changes.base < changes.last) {
      const first = changes.at(changes.base + 1) as Change;
      const fits =
        state.bytes + history.bytes <= memory.bytes && state.heapBytes + history.heapBytes <= memory.heapBytes;
      if (first.revision >= this.#firstKept && (fits || history.bytes <= minBytes)) return;
      this.#firstKept = first.revision + 1;
      history.countChange(-1, first);
      changes.drop(changes.base + 1);
    }
  }
}
