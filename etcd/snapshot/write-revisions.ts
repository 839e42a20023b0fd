// Converts a store's keys and undo log to etcd's form: every version of a key, in the order of the revisions.
//
// The undo log is walked backwards from the current keys. Undoing its changes gives the state at the compaction mark,
// the oldest revision in the file. etcd lets a watch start at the mark itself, so the mark is a revision whose changes
// are all known, and its deletes are kept too.
//
// The file's history begins after any revision that etcd cannot represent, such as a transaction of kvraft's own client
// (the Clerk) that writes a key twice. The file stores each append as a whole value, so its history is also cut if
// appends would add more than 64 MiB. If the history lacks even the last revision, etcd continues one revision later. A
// watch from the last revision then ends as compacted, instead of missing that revision's deletes.
//
// A store that was restored with `--keep-revisions` is written with etcd's original compacted revision, unless it has
// compacted or lost history since.
//
// If release 0.3.0 restored the store from etcd, the file's compacted revision is one higher than it was originally.
// The difference ends with the store's next compaction.

import { byNumber, ItemRefs, lazyItemBefore, NumberList, PackedMap, sortRefs } from "../../kvraft/internal.js";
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

/** The changes that have been undone. It refers to their items by number, so that none is copied to the heap. */
class Undone {
  /** For each changed key, the number (see `keep`) of its item at the mark. */
  readonly atMark = new PackedMap();
  /** Two numbers for each version, newest first: the index of its change, and the number of its item. */
  readonly versions = new NumberList();
  readonly #items = new ItemRefs();

  /** Returns the item's number, which is 0 for an absent key. */
  keep(item: Item | null): number {
    return item === null ? 0 : this.#items.push(item);
  }

  itemOf(number: number): Item | null {
    return number === 0 ? null : this.#items.at(number - 1);
  }
}

/** A slice handles this many keys or changes, which takes about a millisecond. */
export const SLICE_ROWS = 2048;
const SLICE_CHANGES = 256;
/**
 * The undo log holds an append without its value, while the file repeats the whole value. The history in the file ends
 * once it is this much larger than the store and its undo log together.
 */
const MAX_GROWTH_BYTES = 64 << 20;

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
    const fromMark = history.after(history.oldest === compacted + 1 ? compacted - 1 : revision);
    const [first] = fromMark;
    const hasSentinel = first?.revision === compacted && first.key === MARK_SENTINEL;
    this.#restoredMark = hasSentinel ? compacted : undefined;
    this.#oldest = this.#restoredMark ?? Math.max(1, compacted, history.oldest);
    // If the history lacks the last revision, a watch from that revision must end as "compacted". So the file continues
    // one revision later, at a revision without changes.
    this.revision = Math.max(revision, this.#oldest);
    this.#items = items.copy().lazy();
    this.#changes = hasSentinel ? fromMark.slice(1) : history.after(this.#oldest - 1);
    this.#maxHistoryBytes = store.bytes + store.historyBytes + MAX_GROWTH_BYTES;
  }

  get changeCount(): number {
    return this.#changes.length;
  }

  /** Sorts the versions. It yields between slices. */
  *revisions(): Generator<void, Revisions> {
    const undone = new Undone();
    const mark = yield* this.#undo(undone);
    // `state` collects the items as they were at the mark, and `revisions` the revision of each, by which they are
    // sorted.
    const state = new ItemRefs();
    const revisions = new NumberList();
    const add = (item: Item): void => {
      state.push(item);
      revisions.push(item.modified || 1);
    };
    let work = 0;
    for (const item of this.#items.scan()) {
      if (item !== null && undone.atMark.get(item.key) === undefined) add(item);
      if (++work % SLICE_ROWS === 0) yield;
    }
    for (const { value } of undone.atMark.from()) {
      const item = undone.itemOf(value);
      if (item !== null) add(item);
      if (++work % SLICE_ROWS === 0) yield;
    }
    // The sort runs in steps, and each yields the amount of work that it has done.
    for (const lump of sortRefs(state, byNumber(revisions))) {
      if ((work += lump) < SLICE_ROWS) continue;
      work = 0;
      yield;
    }
    return { mark, versions: () => inOrder(state, undone, this.#changes) };
  }

  /** Collects the versions after the mark and the deletes at it, and returns the mark. */
  *#undo(undone: Undone): Generator<void, number> {
    const changes = this.#changes;
    let bytes = 0;
    for (let end = changes.length; end > 0;) {
      const { revision } = changes.at(end - 1);
      const ofRevision: [index: number, after: number][] = [];
      let isMark = revision === this.#oldest;
      for (; end > 0; end--) {
        const past = changes.at(end - 1);
        if (past.revision !== revision) break;
        const number = undone.atMark.get(past.key) ?? undone.keep(this.#items.get(past.key) ?? null);
        const after = undone.itemOf(number);
        // A key that one revision has created and deleted again has not changed. At a restored mark, `before` is
        // unknown.
        if (past.before !== null || after !== null || revision === this.#restoredMark) {
          ofRevision.push([end - 1, number]);
        }
        bytes += after?.bytes ?? 0;
        isMark ||= bytes > this.#maxHistoryBytes || !isOneWrite(past, after);
        if (end % SLICE_CHANGES === 0) yield;
      }
      for (const [i, [index, after]] of ofRevision.entries()) {
        if (!isMark) {
          const before = lazyItemBefore(changes, index, () => undone.itemOf(after) as Item);
          undone.atMark.set(changes.keyAt(index), undone.keep(before));
        }
        if (!isMark || after === 0) {
          undone.versions.push(index);
          undone.versions.push(after);
        }
        if (i % SLICE_CHANGES === SLICE_CHANGES - 1) yield;
      }
      if (isMark) return revision;
    }
    return this.#oldest;
  }
}

/**
 * Whether a change is a single put or delete, unlike that of a Clerk's transaction that writes a key twice. etcd takes
 * a key's version and creation from its first row, and then counts its rows. So any other change can only be a key's
 * first row in the file, and its revision must become the mark.
 */
function isOneWrite({ before, revision }: Past, after: Item | null): boolean {
  if (after === null) return true;
  const version = after.version - after.base;
  if (before === null) return version === 1 && after.created === revision;
  return version === before.version - before.base + 1 && after.created === before.created;
}

function* inOrder(state: ItemRefs, undone: Undone, changes: PastChanges): Generator<KeyVersion> {
  for (let index = 0; index < state.length; index++) {
    const item = state.at(index);
    // A key of release 0.1 has revision 0, at which etcd would drop it.
    yield { revision: item.modified || 1, key: item.key, item };
  }
  for (let at = undone.versions.length - 2; at >= 0; at -= 2) {
    const { revision, key } = changes.at(undone.versions.at(at));
    yield { revision, key, item: undone.itemOf(undone.versions.at(at + 1)) };
  }
}
