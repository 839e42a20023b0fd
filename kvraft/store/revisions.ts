// Records a committed revision in the history, and builds the rows that its watches receive.
//
// The history is an undo log: it gets one record for each changed key, with the key's state before the revision. A bulk
// delete can change very many keys, so its records may be deferred. The history then only reserves their positions, and
// `History.fill` builds them later.
//
// For example, deleting a prefix with 1,000 keys adds 1,000 records as part of the command. With 10,000 keys, the
// records are deferred. With 100,000 keys, the revision exceeds `MAX_REVISION_CHANGES`, and the history is cleared.

import { mustPause, type Steps } from "../../runtime/index.js";
import type { Changeset } from "./history/changeset.js";
import { fromByteString } from "../keys.js";
import type { Fanout } from "./watches/fanout.js";
import { pastOf } from "./history/change-log.js";
import { MAX_REVISION_CHANGES, type StoreView } from "./reads.js";
import { storedRowOf, type StoredRow } from "./items/stored-rows.js";

/** The minimum size of one change in the history. */
const MIN_CHANGE_BYTES = 100;

/** If the bulk deletes of a revision remove more keys than this, their records may be deferred. */
const MAX_EAGER_RECORDS = 4096;
/** The number of deferred records that are built between two chances to pause. */
const FILLED_AT_ONCE = 128;

/**
 * Adds a revision to the history. If the revision is too large for the history or for a watch, all history is
 * compacted. If `mayDefer` is true, the caller must later call `History.fill`.
 */
export function* addToHistory(
  changes: Changeset,
  { history, items }: StoreView,
  maxBytes: number,
  mayDefer: boolean,
): Steps {
  const { undoRecords, revision, size, scannedItems } = changes;
  const isTooLargeForWatch = Math.max(size, scannedItems) > MAX_REVISION_CHANGES;
  const isTooLargeForHistory = size * MIN_CHANGE_BYTES > maxBytes;
  if (isTooLargeForWatch || isTooLargeForHistory) return history.clear(revision);

  // `undoRecords` has the keys that were changed one by one. The others were removed by bulk deletes.
  const removed = size - undoRecords.size;
  // Deferring has a cost of its own: `countRemoved` must look for each of those single keys in each bulk delete. It
  // pays only if that takes fewer lookups than there are records to defer. At most one record drops out for each
  // lookup, so the reservation is then never empty.
  const lookups = undoRecords.size * changes.removals.length;
  const isDeferred = mayDefer && removed > MAX_EAGER_RECORDS && lookups < removed;
  if (isDeferred) {
    // Finish the records of the previous deferred revision first. A read or a snapshot builds all deferred records
    // without a pause, so they must not pile up.
    while (history.fill(FILLED_AT_ONCE)) if (mustPause()) yield;
    const count = yield* changes.countRemoved();
    history.reserve(revision, changes.removed(), count, maxBytes);
  } else if (removed > 0) {
    for (const item of changes.removed()) {
      history.add(pastOf(revision, item.key, item), maxBytes);
      if (mustPause()) yield;
    }
  }

  for (const past of undoRecords.values()) {
    // A key that was created and deleted again has not changed.
    if (past.before !== null || items.get(past.key)) history.add(past, maxBytes);
    if (mustPause()) yield;
  }
}

/** Returns the rows that a revision's watches receive. A row that has only a key means that the key was deleted. */
export function* rowsForWatches(
  changes: Changeset,
  fanout: Fanout,
  { items, unknown: unknownRevision }: StoreView,
): Steps<Iterable<StoredRow>> {
  const rows: StoredRow[] = [];
  for (const { before, key } of changes.undoRecords.values()) {
    if (mustPause()) yield;
    const after = items.get(key);
    if (after !== undefined) {
      rows.push(storedRowOf(after, unknownRevision));
    } else if (before !== null) {
      rows.push([fromByteString(key)]);
    }
  }

  // A bulk delete may have very many rows. They are built only if some watch covers its keys, which `fanout.watches`
  // tells, and only when they are read.
  const removals = changes.removals.filter(({ prefix }) => fanout.watches(prefix));
  function* all(): Generator<StoredRow> {
    for (const { key } of changes.removed(removals)) yield [fromByteString(key)];
    yield* rows;
  }
  return removals.length === 0 ? rows : all();
}
