// Notifies the waiters of a lock or semaphore when they get a permit, at a constant cost for any length of the wait
// queue.
//
// A *wait queue* is the set of keys under a lock's prefix, in the order of their creation. Its first `permits` keys
// hold the lock. A `LockWaiter` is one client's subscription, on its watch stream, which ends when the client's key
// gets a permit or is deleted. All waiters of one queue share a `QueueIndex`.
//
// The index reads its queue once, when the first waiter subscribes, and then follows the changes as a watch does
// (store/watches/fanout.ts). A new key always has the highest creation revision, so it simply goes to the end. A long
// queue is read in slices from a copy-on-write view, and the changes that arrive meanwhile are applied afterwards.
//
// Slices are cut by the thread's work counter: `charge` adds to it, and `mustPause` says when a slice has done enough.

import {
  charge,
  getOrMake,
  KeyMap,
  KeySet,
  mustPause,
  runSlice,
  runToEnd,
  SLICE_WORK,
  WorkBudget,
  type Steps,
} from "../../runtime/index.js";
import { isInQueue, KeyValueAt } from "../commands.js";
import { SortTarget } from "../etcd-commands.js";
import { fromByteString } from "../keys.js";
import { sortItems } from "../store/etcd/ranges.js";
import type { Subscriber } from "../store/watches/fanout.js";
import type { VisibleItems } from "../store/item-map.js";
import type { Item } from "../store/items/items.js";
import type { KvStore } from "../store/kv-store.js";
import type { StoredRevision } from "../store/items/stored-rows.js";
import { EVENT_BYTES, weightOf, type ServerStream, type Subscription } from "./server-stream.js";
import { EventKind } from "../stream-protocol.js";

/**
 * The index of a wait queue with up to this many keys is dropped with its last waiter, because it is cheap to read
 * again.
 */
const MAX_REREAD_KEYS = 32;
/** A larger index is kept for this long after its last waiter. */
const IDLE_INDEX_MS = 2000;
/** A wait queue with more keys than this is read in slices. */
const MAX_KEYS_AT_ONCE = 1024;
/** The estimated work of joining an index, as a number of events. */
const EVENTS_PER_JOIN = 4;
/** The direction in which `sortItems` sorts. */
const ASCENDING = 1;

/** The keys of one wait queue, divided into those that hold a permit and those that wait. */
class QueueIndex implements Subscriber {
  readonly prefix: string;
  readonly permits: number;
  /** The first revision whose changes the index needs from `store.fanout`. */
  next = 0;
  /** The waiters by their key. A key has several only while the server keeps a stream that its client has replaced. */
  readonly waiters = new KeyMap<LockWaiter[]>();
  /** The keys that `load` has read, and that no waiter has reported as work yet; see `LockWaiter.catchUp`. */
  keysRead = 0;
  /** The generator that reads the queue, or undefined once it has finished. */
  loading: Steps | undefined;
  readonly #store: KvStore;
  readonly #onLoading: (index: QueueIndex) => void;
  /** The changes that have arrived while the queue is being read. */
  #missed: StoredRevision[] = [];
  readonly #holding = new KeySet();
  readonly #waiting = new KeySet();
  /**
   * An iterator at the first waiting key. It is reused while keys leave at the front, because a new Set iterator must
   * skip the slots of all deleted keys.
   */
  #head: Iterator<string> | undefined;

  constructor(store: KvStore, prefix: string, permits: number, onLoading: (index: QueueIndex) => void) {
    this.#store = store;
    this.#onLoading = onLoading;
    this.prefix = prefix;
    this.permits = permits;
    this.load();
    store.fanout.add(this);
  }

  get size(): number {
    return this.#holding.size + this.#waiting.size;
  }

  holds(key: string): boolean {
    return this.#holding.has(key);
  }

  onChanges(changes: StoredRevision): void {
    if (this.loading === undefined) {
      this.#applyChanges(changes);
    } else {
      this.#missed.push(changes);
    }
  }

  #applyChanges([revision, ...rows]: StoredRevision): void {
    charge(rows.length);
    for (const row of rows) {
      const key = row[0];
      if (!isInQueue(this.prefix, key)) continue;

      // A row with only its key is a delete, and any other row is a put. A put to an existing key keeps its place.
      const isDeleted = row.length === 1;
      const isCreated = !isDeleted && row[KeyValueAt.created] === revision;
      if (!isDeleted && !isCreated) continue;

      // One revision may delete a key and create it again, so a created key loses its old place too.
      const wasThere = this.#holding.delete(key) || this.#removeWaiting(key);
      if (wasThere) this.#notify(key, false);
      if (isCreated) this.#waiting.add(key);
    }
    this.#fillPermits();
  }

  /** `store.fanout` has skipped a revision with too many changes, so the queue is read again. */
  onTooLarge(): void {
    this.load();
  }

  #removeWaiting(key: string): boolean {
    // If keys only leave from the middle, `#head` never advances. In V8 such an idle iterator keeps its Set's old hash
    // tables in memory, so drop it.
    if (this.#waiting.has(key)) this.#head = undefined;
    return this.#waiting.delete(key);
  }

  /** Discards what the index holds, and reads the queue from the store. */
  load(): void {
    const { queues, revision, view } = this.#store;
    const keys = queues.keysOf(view.encodeKey(this.prefix));
    this.keysRead += Math.min(keys.length, MAX_KEYS_AT_ONCE);

    this.#holding.clear();
    this.#waiting.clear();
    this.#head = undefined;
    this.#missed = [];
    this.next = revision + 1;

    // The store changes between two slices, so a long queue is read from a copy-on-write view. Only keys and
    // revisions are needed, so `lazy` saves decoding the values.
    const isLong = keys.length > MAX_KEYS_AT_ONCE;
    const items = isLong ? view.items.copy().lazy() : view.items;
    const awaited = [...this.waiters.keys()];
    this.loading = this.#read(keys, items, awaited);
    if (isLong) {
      this.#onLoading(this);
    } else {
      runToEnd(this.loading);
    }
  }

  /** Builds the queue, and notifies the waiters of each `awaited` key that is gone. */
  *#read(keys: readonly string[], view: VisibleItems, awaited: readonly string[]): Steps {
    const items: Item[] = [];
    for (const key of keys) {
      items.push(view.get(key) as Item);
      if (mustPause()) yield;
    }

    const oldestFirst = yield* sortByCreation(items);
    for (const item of oldestFirst) {
      charge(1);
      const key = fromByteString(item.key);
      if (this.#holding.size < this.permits) {
        this.#hold(key);
      } else {
        this.#waiting.add(key);
      }
      if (mustPause()) yield;
    }

    // `#hold` has already ended the waiters of the holders. So this reaches only the waiters whose key is gone.
    for (const key of awaited) if (!this.#waiting.has(key)) this.#notify(key, false);

    for (const changes of this.#missed) {
      this.#applyChanges(changes);
      if (mustPause()) yield;
    }
    this.#missed = [];
    this.loading = undefined;
  }

  #fillPermits(): void {
    while (this.#holding.size < this.permits && this.#waiting.size > 0) {
      this.#head ??= this.#waiting.values();
      const key = this.#head.next().value as string;
      this.#waiting.delete(key);
      this.#hold(key);
    }
  }

  #hold(key: string): void {
    this.#holding.add(key);
    this.#notify(key, true);
  }

  #notify(key: string, isAdmitted: boolean): void {
    for (const waiter of this.waiters.get(key) ?? []) waiter.end(isAdmitted);
  }
}

/** Sorts items, the oldest first, and pauses whenever a slice has done enough work. */
function* sortByCreation(items: readonly Item[]): Steps<Item[]> {
  const limit = Infinity;
  const sorting = sortItems(items, SortTarget.created, ASCENDING, limit);
  for (;;) {
    const step = sorting.next();
    if (step.done === true) return step.value;

    const work = step.value;
    charge(Math.ceil(work));
    if (mustPause()) yield;
  }
}

/** The wait queues that have waiters on this server, or had some a moment ago. */
export class QueueIndexes {
  readonly #store: KvStore;
  readonly #indexes = new KeyMap<QueueIndex>();
  /** Wait queue indexes without waiters, with the time at which they became idle, oldest first. */
  readonly #idle = new Map<QueueIndex, number>();
  readonly #loading = new Set<QueueIndex>();
  readonly #onLoading: (index: QueueIndex) => void;
  /** The time of the last call of `expire`. */
  #now = 0;

  /** `onWork` asks the owner to call `work`, because a long queue has to be read. */
  constructor(store: KvStore, onWork: () => void) {
    this.#store = store;
    this.#onLoading = (index) => {
      this.#loading.add(index);
      onWork();
    };
  }

  /** Reads one slice of a long queue, and returns whether there was one. Queues take turns. */
  work(): boolean {
    const [index] = this.#loading;
    if (index === undefined) return false;
    this.#loading.delete(index);
    if (index.loading !== undefined) {
      const slice = runSlice(index.loading, new WorkBudget(SLICE_WORK / 2));
      if (slice.done !== true) this.#loading.add(index);
    }
    return true;
  }

  get size(): number {
    return this.#indexes.size;
  }

  acquire(prefix: string, permits: number): QueueIndex {
    const index = getOrMake(
      this.#indexes,
      nameOf({ prefix, permits }),
      () => new QueueIndex(this.#store, prefix, permits, this.#onLoading),
    );
    this.#idle.delete(index);
    return index;
  }

  /**
   * Drops the index of a wait queue that has lost its last waiter. A long queue's index is kept for a while, so that
   * the next waiter need not rebuild it.
   */
  release(index: QueueIndex): void {
    if (index.size > MAX_REREAD_KEYS) {
      this.#idle.set(index, this.#now);
    } else {
      this.#drop(index);
    }
  }

  /** Reads all queues again, after a snapshot has replaced the state. */
  reload(): void {
    for (const index of this.#indexes.values()) index.load();
  }

  /** Drops the indexes that have been idle for too long. */
  expire(now: number): void {
    this.#now = now;
    for (const [index, since] of this.#idle) {
      if (now - since < IDLE_INDEX_MS) break;
      this.#idle.delete(index);
      this.#drop(index);
    }
  }

  #drop(index: QueueIndex): void {
    this.#indexes.delete(nameOf(index));
    this.#loading.delete(index);
    this.#store.fanout.delete(index);
  }
}

function nameOf({ prefix, permits }: Pick<QueueIndex, "prefix" | "permits">): string {
  return `${permits} ${prefix}`;
}

export class LockWaiter implements Subscription {
  readonly #stream: ServerStream;
  readonly #indexes: QueueIndexes;
  readonly #key: string;
  readonly #permits: number;
  #index: QueueIndex | undefined;
  readonly id: number;
  readonly prefix: string;

  // The stream's outbox keeps these counts for each subscription; see `EventOwner` in stream-outbox.ts.
  queuedBytes = 0;
  unsentBytes = 0;
  isBacklogged = false;

  constructor(stream: ServerStream, indexes: QueueIndexes, id: number, prefix: string, key: string, permits: number) {
    this.#stream = stream;
    this.#indexes = indexes;
    this.id = id;
    this.prefix = prefix;
    this.#key = key;
    this.#permits = permits;
  }

  get weight(): number {
    return weightOf(this.#key);
  }

  /**
   * Joins the queue's index, or replies at once if the wait is over. Returns the work done, which streams measure as
   * the bytes of events that would take as long to send.
   */
  catchUp(): number {
    this.#stream.lagging.delete(this);
    if (!this.#isKeyInQueue()) {
      this.end(false);
      return EVENT_BYTES;
    }

    const index = this.#indexes.acquire(this.prefix, this.#permits);
    this.#index = index;
    index.waiters.set(this.#key, [...(index.waiters.get(this.#key) ?? []), this]);
    if (index.holds(this.#key)) this.end(true);

    // The waiter that has caused the queue to be read is charged for that.
    const work = (EVENTS_PER_JOIN + index.keysRead) * EVENT_BYTES;
    index.keysRead = 0;
    return work;
  }

  #isKeyInQueue(): boolean {
    const { store } = this.#stream.host;
    if (!isInQueue(this.prefix, this.#key)) return false;

    // The store keeps wait queues only under the prefixes of locks and jobs. Any other prefix has no length.
    if (store.queues.lengthOf(this.prefix) === undefined) return false;

    // Querying a key returns its value, or null if it does not exist.
    return store.query(this.#key) !== null;
  }

  /** Tells the client that its key has a permit (`isAdmitted`), or that the key is gone. */
  end(isAdmitted: boolean): void {
    this.#stream.end(this, [this.id, EventKind.permit, isAdmitted]);
  }

  detach(): void {
    const index = this.#index;
    if (index === undefined) return;
    this.#index = undefined;
    const others = (index.waiters.get(this.#key) ?? []).filter((waiter) => waiter !== this);
    if (others.length > 0) {
      index.waiters.set(this.#key, others);
    } else {
      index.waiters.delete(this.#key);
    }
    if (index.waiters.size === 0) this.#indexes.release(index);
  }
}
