// Reads the events of a watch that is behind from the store's history, one page at a time.

import { type KvStore, type Range } from "../../kvraft/internal.js";
import { type WorkBudget } from "../../runtime/index.js";
import { Batch, Change } from "./events.js";
import type { Subscriber } from "./feed.js";

/** etcd's limit for the revisions in one response. */
const MAX_PAGE_REVISIONS = 1000;
/** A page ends with the revision in which it has visited this many changes. */
const MAX_PAGE_CHANGES = 8192;
/** Indexing this many changes of the history takes a few milliseconds. */
const MAX_INDEXED_AT_ONCE = 4096;
/** Skipping this many records of the history takes about one step, the unit of work in a time slice (budgets.ts). */
const RECORDS_PER_STEP = 16;

export interface Page {
  readonly batch: Batch;
  /** The batch has all of the watch's events up to this revision. */
  readonly revision: number;
}

/**
 * Returns the first revision from which a watch can start: the compaction mark, or the start of the bounded history.
 */
export function oldestWatchable(store: KvStore): number {
  return Math.max(store.view.compacted, store.history.oldest);
}

/**
 * Reads whole revisions from `watch.next` on, which must not be compacted. The page ends with the revision that takes
 * it to `maxBytes`. The store may change at each yield. Returns undefined if the history has lost the page meanwhile.
 */
export function* readPage(
  store: KvStore,
  watch: Subscriber,
  maxBytes: number,
  slice: WorkBudget,
): Generator<void, Page | undefined> {
  const { history, view } = store;
  const { from, next, to } = watch;
  /** Pauses, and brings the history's index up to date in slices. Returns whether the page can still be read. */
  function* pause(): Generator<void, boolean> {
    for (; ; history.index(MAX_INDEXED_AT_ONCE), slice.spend(MAX_INDEXED_AT_ONCE)) {
      if (slice.isSpent) yield;
      if (store.history !== history || history.oldest > next) return false;
      if (history.countUnindexedFrom(next) <= MAX_INDEXED_AT_ONCE) return true;
    }
  }
  if (!(yield* pause())) return undefined;
  const batch = new Batch(watch.format);
  // The revision that is being read, and the last revision that has added an event to the batch.
  let current = 0;
  let lastInBatch = 0;
  let revisions = 0;
  let visited = 0;
  let steps = history.steps;
  const spend = (): boolean => {
    const records = history.steps - steps;
    steps = history.steps;
    return slice.spend(1 + records / RECORDS_PER_STEP);
  };
  // The scan ends with the revision that is the newest when it begins.
  const last = store.revision;
  for (const [past, after] of history.changesFrom(next, prefixOf(watch), (key) => view.items.get(key))) {
    if (past.revision !== current) {
      const isFull = revisions === MAX_PAGE_REVISIONS || batch.bytes >= maxBytes || visited >= MAX_PAGE_CHANGES;
      if (isFull) return { batch, revision: past.revision - 1 };
      current = past.revision;
    }
    visited++;
    const { length } = batch.events;
    if (past.key >= from && past.key < to) batch.add(new Change(past, after));
    if (batch.events.length > length && lastInBatch !== current) {
      lastInBatch = current;
      revisions = revisions + 1;
    }
    if (spend() && !(yield* pause())) return undefined;
  }
  spend();
  return { batch, revision: last };
}

/**
 * Returns a prefix that all keys of a range have. It is the longest one for a single key, and for the range of a
 * prefix.
 */
function prefixOf({ from, to }: Range): string {
  let length = 0;
  while (length < from.length && from[length] === to[length]) length++;
  const endsAtSuccessor = to.length === length + 1 && to.charCodeAt(length) === from.charCodeAt(length) + 1;
  return from.slice(0, endsAtSuccessor ? length + 1 : length);
}
