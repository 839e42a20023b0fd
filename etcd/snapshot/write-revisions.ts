// Converts a store's keys and undo log to etcd's form: every version of a key, in the order of the revisions.
//
// The undo log is walked backwards from the current keys. What it leaves is the state at the compaction mark. etcd lets a watch start
// at the mark itself, so the mark is a revision whose changes are all known, and its deletes are kept too.

import { beforeAppend, SortedList, SortTarget, sortItems } from "../../kvraft/internal.js";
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

/** The state at the mark of each key that has changed since. Unlike a `Map`, it grows without long pauses. */
type AtMark = SortedList<{ readonly key: ByteString; modified: number; item: Item | null }>;

/** A slice handles this many keys or changes, which takes about a millisecond. */
export const SLICE_ROWS = 2048;
/**
 * The undo log holds an append without its value, while the file repeats the whole value. The history in the file ends once it is
 * this much larger than the store and its undo log together.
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
    // If the history lacks the last revision, a watch from there must be "compacted". That takes a revision without changes.
    this.revision = Math.max(revision, this.#oldest);
    this.#items = items.copy();
    this.#changes = hasSentinel ? fromMark.slice(1) : history.after(this.#oldest - 1);
    this.#maxHistoryBytes = store.bytes + store.historyBytes + MAX_GROWTH_BYTES;
  }

  get changeCount(): number {
    return this.#changes.length;
  }

  /** Sorts the versions. It yields between slices. */
  *revisions(): Generator<void, Revisions> {
    const { mark, newestFirst, atMark } = yield* this.#undo();
    const unsorted: Item[] = [];
    let visited = 0;
    for (const item of this.#items.scan()) {
      if (item !== null && atMark.find(item.key) === undefined) unsorted.push(item);
      if (++visited % SLICE_ROWS === 0) yield;
    }
    for (const { item } of atMark.from()) {
      if (item !== null) unsorted.push(item);
      if (++visited % SLICE_ROWS === 0) yield;
    }
    const sorting = sortItems(unsorted, SortTarget.modified, 1, Infinity);
    let step = sorting.next();
    for (let work = 0; step.done !== true; step = sorting.next()) {
      if ((work += step.value) < SLICE_ROWS) continue;
      work = 0;
      yield;
    }
    const state = step.value;
    return { mark, versions: () => inOrder(state, newestFirst) };
  }

  /** Returns the versions after the mark and the deletes at it. */
  *#undo(): Generator<void, { mark: number; newestFirst: KeyVersion[]; atMark: AtMark }> {
    const changes = this.#changes;
    const newestFirst: KeyVersion[] = [];
    const atMark: AtMark = new SortedList();
    let bytes = 0;
    for (let end = changes.length; end > 0;) {
      const { revision } = changes.at(end - 1);
      const undone: [Past, after: Item | null][] = [];
      let isMark = revision === this.#oldest;
      for (; end > 0 && changes.at(end - 1).revision === revision; end--) {
        const past = changes.at(end - 1);
        const changed = atMark.find(past.key);
        const after = changed === undefined ? (this.#items.get(past.key) ?? null) : changed.item;
        // A key that one revision has created and deleted again has not changed. At a restored mark, `before` is unknown.
        if (past.before !== null || after !== null || revision === this.#restoredMark) undone.push([past, after]);
        bytes += after?.bytes ?? 0;
        isMark ||= bytes > this.#maxHistoryBytes || !isOneWrite(past, after);
        if (end % SLICE_ROWS === 0) yield;
      }
      for (const [i, [past, item]] of undone.entries()) {
        if (!isMark) remember(atMark, past.key, itemBefore(past, item));
        if (!isMark || item === null) newestFirst.push({ revision, key: past.key, item });
        if (i % SLICE_ROWS === SLICE_ROWS - 1) yield;
      }
      if (isMark) return { mark: revision, newestFirst, atMark };
    }
    return { mark: this.#oldest, newestFirst, atMark };
  }
}

/**
 * Whether a change is a single put or delete, unlike that of a Clerk's transaction that writes a key twice. etcd takes a key's
 * version and creation from its first row, and then counts its rows. So any other change must be the first, at the mark.
 */
function isOneWrite({ before, revision }: Past, after: Item | null): boolean {
  if (after === null) return true;
  const version = after.version - after.base;
  if (before === null) return version === 1 && after.created === revision;
  return version === before.version - before.base + 1 && after.created === before.created;
}

function remember(atMark: AtMark, key: ByteString, item: Item | null): void {
  const known = atMark.find(key);
  if (known === undefined) atMark.add({ key, modified: 0, item });
  else known.item = item;
}

function itemBefore({ before, appendedAt }: Past, after: Item | null): Item | null {
  if (before === null || appendedAt < 0) return before;
  return { ...before, value: beforeAppend((after as Item).value, appendedAt) };
}

/** A key of release 0.1 has revision 0, at which etcd would drop it. */
function* inOrder(state: readonly Item[], newestFirst: readonly KeyVersion[]): Generator<KeyVersion> {
  for (const item of state) yield { revision: item.modified || 1, key: item.key, item };
  for (let i = newestFirst.length - 1; i >= 0; i--) yield newestFirst[i] as KeyVersion;
}
