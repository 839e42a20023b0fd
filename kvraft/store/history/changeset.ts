// The changes of one revision of the store. A command leaves an undo log, in which a key may appear several times. A
// `Changeset` reduces that log to each key's state before the revision, for the history and the watches.

import { chargeBytes, KeyMap, mustPause, type Steps } from "../../../runtime/index.js";
import { pastOf, type Past } from "./change-log.js";
import type { RemovedItems } from "../item-map.js";
import type { Item } from "../items/items.js";

/**
 * The keys that one bulk delete has removed: a large range, or the keys of a large lease. The keys are not copied, so
 * that the delete costs little for any number of them.
 */
export interface Removal {
  readonly size: number;
  /**
   * The number of items that a scan visits: `size`, plus the items among them that were deleted earlier but not freed.
   */
  readonly scannedItems: number;
  /** The common prefix of the deleted keys. */
  readonly prefix: string;
  /** Yields the deleted items with keys >= `key`, in key order. */
  from(key?: string): Iterable<Item>;
}

/** Describes a bulk delete of `items`, which must not be empty. */
export function removalOf(items: RemovedItems): Removal {
  // `all` also has the items in the range that were deleted earlier but not freed.
  const { all } = items;
  const firstEntry = all.from().next();
  const first = firstEntry.done === true ? "" : firstEntry.value.key;
  const last = all.last?.key ?? "";

  // The keys are sorted, so they all share the common prefix of the first and the last.
  let length = 0;
  while (length < first.length && first[length] === last[length]) length++;

  return {
    // Empty bounds mean the whole range.
    size: items.countIn("", ""),
    scannedItems: all.size,
    prefix: first.slice(0, length),
    from: (key) => items.from(key),
  };
}

/** One record in a command's undo log: the previous state of a single key, or a bulk removal. */
export type UndoEntry = Past | Removal;

export function isRemoval(entry: UndoEntry): entry is Removal {
  return "size" in entry;
}

/** The net effect of one revision, computed from its undo log. */
export class Changeset {
  readonly revision: number;
  /** The state before this revision of each key that was changed individually, ordered by the key's last change. */
  readonly undoRecords = new KeyMap<Past>();
  readonly removals: Removal[] = [];

  constructor(revision: number) {
    this.revision = revision;
  }

  /** Adds the next record of the undo log. */
  add(entry: UndoEntry): void {
    if (isRemoval(entry)) {
      this.removals.push(entry);
      return;
    }

    chargeBytes(entry.key.length);
    const first = this.undoRecords.get(entry.key);
    // Keep the key's first record, but move it to the end of the map's order.
    if (first !== undefined) this.undoRecords.delete(entry.key);
    this.undoRecords.set(entry.key, first ?? this.#stateBeforeRevision(entry));
  }

  /** An upper bound on the number of changed keys. */
  get size(): number {
    return this.undoRecords.size + this.#bulkDeletedKeys;
  }

  get #bulkDeletedKeys(): number {
    return this.removals.reduce((count, { size }) => count + size, 0);
  }

  /** The number of items that a scan of all bulk deletes visits; see `Removal`. */
  get scannedItems(): number {
    return this.removals.reduce((count, { scannedItems }) => count + scannedItems, 0);
  }

  /** Yields the items that bulk deletes have removed, except for keys that the revision also changed individually. */
  *removed(removals: readonly Removal[] = this.removals): Generator<Item> {
    for (const removal of removals) {
      for (const item of removal.from()) {
        if (!this.undoRecords.has(item.key)) yield item;
      }
    }
  }

  /** Returns the number of items that `removed` yields, with one search per bulk delete and individual change. */
  *countRemoved(): Steps<number> {
    let count = this.#bulkDeletedKeys;
    for (const removal of this.removals) {
      for (const key of this.undoRecords.keys()) {
        const [item] = removal.from(key);
        if (item?.key === key) count--;
        if (mustPause()) yield;
      }
    }
    return count;
  }

  /**
   * Returns a key's state before the whole revision. A key that seems new may have existed until a bulk delete earlier
   * in the same revision removed it.
   */
  #stateBeforeRevision(past: Past): Past {
    if (past.before !== null) return past;
    for (const removal of this.removals) {
      const [item] = removal.from(past.key);
      if (item?.key === past.key) return pastOf(past.revision, past.key, item);
    }
    return past;
  }
}
