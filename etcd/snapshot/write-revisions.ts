// Converts a store's keys and undo log to etcd's form: every version of a key, in the order of the revisions.
//
// The file begins at its *mark*, the revision that etcd will take for its last compaction. The undo log is walked
// backwards from the current keys, and undoing its changes gives the keys as they were at the mark. For example:
//
//   the store   keys: a=2, b=1     undo log: 5 created a, 6 created b, 7 changed a from 1
//   the file    mark: 5            rows: a=1 at 5, b=1 at 6, a=2 at 7
//
// etcd lets a watch start at the mark itself, so the mark is a revision whose changes are all known, and its deletes
// are kept too. Usually it is the oldest revision of the history. `FrozenKeys` and its `#undo` describe the exceptions.

import { byNumber, ItemRefs, lazyItemBefore, NumberList, PackedMap, sortRefs } from "../../kvraft/internal.js";
import { etcdRevision, etcdVersionOf } from "../../kvraft/internal.js";
import type { ByteString, Item, KvStore, Past, PastChanges } from "../../kvraft/internal.js";
import { MARK_SENTINEL } from "./format.js";

/** A key as a revision has left it. `item` is null after a delete. */
export interface KeyVersion {
  readonly revision: number;
  readonly key: ByteString;
  readonly item: Item | null;
}

export interface Revisions {
  /** The compaction mark: etcd refuses reads and watches before it. */
  readonly mark: number;
  /** Returns the versions, oldest first. */
  versions(): Iterable<KeyVersion>;
}

/** The handle (see `Undone`) of a key that has no item. */
const ABSENT = 0;

/**
 * The changes that have been undone so far. It refers to an item by a *handle*, so that no item is copied to the heap.
 * A handle is the item's index in `#items` plus 1.
 */
class Undone {
  /**
   * For each changed key, the handle of its item before the changes that have been undone so far. Once the walk has
   * finished, that is the key's item at the mark. A key that was created and has not changed since gets no entry, as
   * its `modified` tells the same.
   */
  readonly atMark = new PackedMap();
  /** Two numbers for each version, newest first: the index of its change, and the handle of its item. */
  readonly versions = new NumberList();
  readonly #items = new ItemRefs();

  /** Stores an item, and returns its new handle. */
  keep(item: Item | null): number {
    // `push` returns the new length, which is the index plus 1.
    return item === null ? ABSENT : this.#items.push(item);
  }

  itemOf(handle: number): Item | null {
    return handle === ABSENT ? null : this.#items.at(handle - 1);
  }
}

/** The work pauses after this many keys or leases, which take about a millisecond. */
export const SLICE_ROWS = 2048;
/** Undoing a change is slower, so the work pauses after fewer. */
const SLICE_CHANGES = 256;
/**
 * The undo log holds an append without its value, while the file repeats the whole value. The history in the file is
 * cut once it is this much larger than the store and its undo log together.
 */
const MAX_GROWTH_BYTES = 64 << 20;

/**
 * Returns the changes from etcd's original mark on, if the store was restored from etcd's file with `--keep-revisions`
 * and has neither compacted nor lost history since. That mark is the store's `compacted`. The history then begins one
 * revision later, but still holds the changes at the mark, behind a sentinel record (see format.ts).
 *
 * A restore by kvraft 0.3.0 has no sentinel. The file's mark is then one higher than etcd's original, until the store's
 * next compaction.
 */
function changesFromRestoredMark(store: KvStore): PastChanges | undefined {
  const { history, compacted } = store.view;
  if (history.oldest !== compacted + 1) return undefined;
  const changes = history.after(compacted - 1);
  const [first] = changes;
  const hasSentinel = first?.revision === compacted && first.key === MARK_SENTINEL;
  return hasSentinel ? changes.slice(1) : undefined;
}

/** A copy-on-write view of a store's keys and history, which later writes do not change. */
export class FrozenKeys {
  /** The revision at which etcd continues. */
  readonly revision: number;
  readonly #items: ReturnType<KvStore["view"]["items"]["copy"]>;
  readonly #changes: PastChanges;
  /** The first revision whose changes are in `#changes`. */
  readonly #oldest: number;
  /** The mark of the file from which the store was restored, if the history still begins with it. */
  readonly #restoredMark: number | undefined;
  readonly #maxHistoryBytes: number;

  constructor(store: KvStore) {
    const { items, history, compacted, revision } = store.view;
    const restoredChanges = changesFromRestoredMark(store);
    this.#restoredMark = restoredChanges === undefined ? undefined : compacted;
    // The history may still have revisions that etcd's clients have compacted, and these must not reappear.
    this.#oldest = this.#restoredMark ?? Math.max(1, compacted, history.oldest);

    // If the history lacks the last revision, a watch from that revision must end as "compacted", instead of missing
    // that revision's deletes. So the file continues one revision later, at a revision without changes.
    this.revision = Math.max(revision, this.#oldest);
    this.#items = items.copy().lazy();
    this.#changes = restoredChanges ?? history.after(this.#oldest - 1);
    this.#maxHistoryBytes = store.bytes + store.historyBytes + MAX_GROWTH_BYTES;
  }

  get changeCount(): number {
    return this.#changes.length;
  }

  /** Sorts the versions. It yields between slices. */
  *revisions(): Generator<void, Revisions> {
    const undone = new Undone();
    const mark = yield* this.#undo(undone);

    const itemsAtMark = new ItemRefs();
    const sortKeys = new NumberList();
    const add = (item: Item): void => {
      itemsAtMark.push(item);
      sortKeys.push(etcdRevision(item.modified));
    };

    // Collect the keys that have not changed since the mark, and then the changed keys as they were at the mark.
    let work = 0;
    for (const item of this.#items.scan()) {
      if (item !== null && item.modified <= mark && undone.atMark.get(item.key) === undefined) add(item);
      work++;
      if (work % SLICE_ROWS === 0) yield;
    }
    // Without a key, `from` iterates over the whole map.
    for (const { value: handle } of undone.atMark.from()) {
      const item = undone.itemOf(handle);
      if (item !== null) add(item);
      work++;
      if (work % SLICE_ROWS === 0) yield;
    }

    // Sort the items in place. The sort runs in steps, and each yields the amount of work that it has done.
    for (const stepWork of sortRefs(itemsAtMark, byNumber(sortKeys))) {
      work += stepWork;
      if (work < SLICE_ROWS) continue;
      work = 0;
      yield;
    }
    return { mark, versions: () => inOrder(itemsAtMark, undone, this.#changes) };
  }

  /**
   * Undoes one revision after the other, newest first. It collects the versions after the mark and the deletes at it,
   * and returns the mark. The walk stops at the oldest revision of the history, or earlier at a revision that:
   * - etcd cannot represent (see `isOneWrite`), or
   * - takes the file's history beyond `#maxHistoryBytes`.
   */
  *#undo(undone: Undone): Generator<void, number> {
    const changes = this.#changes;
    let bytes = 0;
    // The changes before index `end` have not been visited yet. The first inner loop moves `end` back by one revision.
    for (let end = changes.length; end > 0;) {
      const revision = changes.revisionAt(end - 1);
      const changesOfRevision: [index: number, afterHandle: number, needsEntry: boolean][] = [];
      let becomesMark = revision === this.#oldest;

      // Find the item that each change of this revision has left, and decide whether the walk stops here.
      for (; end > 0; end--) {
        if (changes.revisionAt(end - 1) !== revision) break;
        const past = changes.at(end - 1);
        const knownHandle = undone.atMark.get(past.key);
        const after = knownHandle === undefined ? this.#presentItemAfter(past) : undone.itemOf(knownHandle);
        const afterHandle = knownHandle ?? undone.keep(after);
        const isUnchangedCreation = knownHandle === undefined && past.before === null && after?.modified === revision;
        const wasCreatedAndDeleted = past.before === null && after === null;
        // At a restored mark, a null `before` only means that the earlier item is unknown, so the delete is real.
        if (!wasCreatedAndDeleted || revision === this.#restoredMark) {
          changesOfRevision.push([end - 1, afterHandle, !isUnchangedCreation]);
        }
        bytes += after?.bytes ?? 0;
        becomesMark ||= bytes > this.#maxHistoryBytes || !isOneWrite(past, after);
        if (end % SLICE_CHANGES === 0) yield;
      }

      // Undo the changes, and keep their versions. The mark is not undone, and only its deletes are kept.
      for (const [i, [index, afterHandle, needsEntry]] of changesOfRevision.entries()) {
        if (!becomesMark && needsEntry) {
          // Only an append needs the item after it, which always exists, to recover the earlier value.
          const itemAfterAppend = (): Item => undone.itemOf(afterHandle) as Item;
          const before = lazyItemBefore(changes, index, itemAfterAppend);
          undone.atMark.set(changes.keyAt(index), undone.keep(before));
        }
        if (!becomesMark || afterHandle === ABSENT) {
          undone.versions.push(index);
          undone.versions.push(afterHandle);
        }
        if (i % SLICE_CHANGES === SLICE_CHANGES - 1) yield;
      }
      if (becomesMark) return revision;
    }
    return this.#oldest;
  }

  /** Returns the item that a change has left, if its key has no entry in `atMark`. A newer item was created later. */
  #presentItemAfter({ key, revision }: Past): Item | null {
    const item = this.#items.get(key);
    return item === undefined || item.modified > revision ? null : item;
  }
}

/**
 * Whether a change is a single put or delete. It is not if a transaction of kvraft's own client has written the key
 * twice, say from version 3 to 5. etcd reads a key's version and creation revision from its first row only, and adds 1
 * for each further row, so it would arrive at 4. Such a change must therefore be the key's first row in the file, which
 * it is if its revision becomes the mark.
 */
function isOneWrite({ before, revision }: Past, after: Item | null): boolean {
  if (after === null) return true;
  if (before === null) return etcdVersionOf(after) === 1 && after.created === revision;
  return etcdVersionOf(after) === etcdVersionOf(before) + 1 && after.created === before.created;
}

function* inOrder(itemsAtMark: ItemRefs, undone: Undone, changes: PastChanges): Generator<KeyVersion> {
  for (let index = 0; index < itemsAtMark.length; index++) {
    const item = itemsAtMark.at(index);
    yield { revision: etcdRevision(item.modified), key: item.key, item };
  }
  for (let at = undone.versions.length - 2; at >= 0; at -= 2) {
    const index = undone.versions.at(at);
    const item = undone.itemOf(undone.versions.at(at + 1));
    yield { revision: changes.revisionAt(index), key: changes.keyAt(index), item };
  }
}
