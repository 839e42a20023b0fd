// Hands each new revision of the store to the synced watches of its keys.
//
// Inside `apply` the feed only captures the changes of watched keys into a backlog. `work` dispatches them later, in order and in
// slices: it collects a revision's changes per watched range, and then hands each range's events to its watches. If revisions are
// missing, because the backlog was full or a snapshot has replaced the state, the backlog holds a gap instead. A gap, or a revision
// that is too large to collect, makes the watches fall behind, so that they read the history or end as compacted.

import { Queue, type WorkBudget } from "../../runtime/index.js";
import type { Changeset, Item, KvStore, Removal, StoreListener } from "../../kvraft/internal.js";
import type { ResponseHeader } from "../messages.js";
import type { Replica } from "../replica.js";
import type { MemoryShare } from "./budgets.js";
import { Batch, Change } from "./events.js";
import { RangeTree, type Range } from "./range-tree.js";

export interface Subscriber extends Range {
  readonly format: number;
  /** The first revision that the subscriber needs. */
  readonly next: number;
  /** Receives the events of one revision. The arguments are shared with other subscribers. */
  onEvents(batch: Batch, header: ResponseHeader): void;
  /** The feed cannot deliver the changes from `revision` on. The subscriber must leave it. */
  fallBehind(revision: number): void;
}

/** The subscribers of one range. */
interface Group extends Range {
  readonly subscribers: Set<Subscriber>;
  /** The last revision that has touched the range. */
  revision: number;
  /** That revision's changes while it is being dispatched. Null if they were too many. */
  changes: Change[] | null;
  /** The memory that dropping `changes` would free. */
  bytes: number;
}

/** A revision in the backlog, or a gap. */
interface Pending {
  readonly revision: number;
  /** The last revision of a gap, or 0 if this is no gap. */
  gapEnd: number;
  readonly changes: readonly Change[];
  /** The revision's changeset, if it has bulk deletes of watched keys. */
  readonly bulk: Changeset | undefined;
  /** The memory that is charged for this entry. */
  bytes: number;
  callbacks: (() => void)[] | undefined;
}

/** The memory of a backlog entry or a `Change`, without keys and values, and of one reference to it. */
const OBJECT_BYTES = 200;
const REFERENCE_BYTES = 8;
/** A range may collect this many changes of a revision even if the memory share is used up. */
const GUARANTEED_CHANGES = 16;
/** Adding a change to a list takes this fraction of a step. */
const LIST_STEPS = 1 / 8;

export class Feed implements StoreListener {
  readonly #replica: Replica;
  readonly #store: KvStore;
  readonly #memory: MemoryShare;
  readonly #slice: WorkBudget;
  readonly #onBacklog: () => void;
  readonly #subscribers = new Set<Subscriber>();
  readonly #groups = new RangeTree<Group>();
  readonly #backlog = new Queue<Pending>();
  /** The dispatch of the first entry in the backlog, if it has begun. */
  #current: Generator<void> | undefined;
  /** The store's revision when the feed last heard from it. */
  #seen = 0;

  constructor(replica: Replica, memory: MemoryShare, slice: WorkBudget, onBacklog: () => void) {
    this.#replica = replica;
    this.#store = replica.store;
    this.#memory = memory;
    this.#slice = slice;
    this.#onBacklog = onBacklog;
  }

  /** The subscribers have been handed all changes up to this revision. */
  get dispatched(): number {
    const first = this.#backlog.at(0);
    return first === undefined ? this.#store.revision : first.revision - 1;
  }

  get hasBacklog(): boolean {
    return this.#backlog.length > 0;
  }

  /** Calls back, between two revisions, once the present backlog has been dispatched. */
  afterBacklog(callback: () => void): void {
    if (this.hasBacklog) ((this.#backlog.at(this.#backlog.length - 1) as Pending).callbacks ??= []).push(callback);
    else callback();
  }

  /** Adds a subscriber, whose `next` must be above the store's revision. */
  add(subscriber: Subscriber): void {
    const { from, to } = subscriber;
    let group = this.#groups.get(subscriber);
    if (group === undefined) {
      group = { from, to, subscribers: new Set(), revision: 0, changes: null, bytes: 0 };
      this.#groups.add(group);
    }
    group.subscribers.add(subscriber);
    this.#subscribers.add(subscriber);
    this.#seen = this.#store.revision;
    this.#store.listener = this;
  }

  /** Removes a subscriber, if it is subscribed. */
  delete(subscriber: Subscriber): void {
    if (!this.#subscribers.delete(subscriber)) return;
    const group = this.#groups.get(subscriber) as Group;
    group.subscribers.delete(subscriber);
    if (group.subscribers.size === 0) this.#groups.delete(group);
    // A listener takes all writes off their fast path.
    if (this.#subscribers.size === 0) this.#store.listener = undefined;
  }

  /** Stops listening and drops the backlog. */
  close(): void {
    if (this.#store.listener === this) this.#store.listener = undefined;
    this.#subscribers.clear();
    for (const pending of this.#backlog) this.#charge(pending, -pending.bytes);
  }

  // ---- inside apply -------------------------------------------------------------------------------------------------------------

  onChanges(changeset: Changeset): void {
    const { pasts, removals, revision } = changeset;
    this.#seen = revision;
    const { items } = this.#store.view;
    const changes: Change[] = [];
    let bytes = OBJECT_BYTES;
    for (const past of pasts.values()) {
      if (this.#groups.firstCovered(past.key) !== past.key) continue;
      const after = items.get(past.key) ?? null;
      // A key that was created and deleted again has not changed.
      if (past.before === null && after === null) continue;
      const change = new Change(past, after);
      changes.push(change);
      bytes += OBJECT_BYTES + change.bytes;
    }
    const isBulk = removals.some(({ prefix }) => this.#groups.firstCovered(prefix)?.startsWith(prefix) === true);
    if (changes.length === 0 && !isBulk) return;
    if (this.hasBacklog && bytes > this.#memory.free) return this.#skip(revision, revision);
    const bulk = isBulk ? changeset : undefined;
    // A single revision is always accepted. Its values were in the store a moment ago, so it takes little new memory.
    this.#push(
      { revision, gapEnd: 0, changes, bulk, bytes: 0, callbacks: undefined },
      Math.max(0, Math.min(bytes, this.#memory.free)),
    );
  }

  onReplaced(): void {
    const { revision } = this.#store;
    if (revision > this.#seen) this.#skip(this.#seen + 1, revision);
    this.#seen = revision;
  }

  #skip(revision: number, gapEnd: number): void {
    // The first entry cannot be extended, because its dispatch may have begun.
    const last = this.#backlog.length > 1 ? this.#backlog.at(this.#backlog.length - 1) : undefined;
    if (last !== undefined && last.gapEnd > 0) last.gapEnd = gapEnd;
    else this.#push({ revision, gapEnd, changes: [], bulk: undefined, bytes: 0, callbacks: undefined }, OBJECT_BYTES);
  }

  #push(pending: Pending, bytes: number): void {
    this.#backlog.push(pending);
    this.#charge(pending, bytes);
    this.#onBacklog();
  }

  #charge(pending: Pending, bytes: number): void {
    pending.bytes += bytes;
    this.#memory.change(bytes);
  }

  // ---- dispatch -----------------------------------------------------------------------------------------------------------------

  /** Dispatches the backlog until the slice is over. */
  work(): void {
    for (let first = this.#backlog.at(0); first !== undefined && !this.#slice.isSpent; first = this.#backlog.at(0)) {
      this.#current ??=
        first.gapEnd > 0 ? this.#evict(this.#subscribers, first.revision, first.gapEnd) : this.#dispatch(first);
      if (this.#current.next().done !== true) return;
      this.#current = undefined;
      this.#backlog.shift();
      this.#charge(first, -first.bytes);
      if (first.callbacks !== undefined) for (const callback of first.callbacks) callback();
    }
  }

  /** Makes the subscribers that need one of the revisions from `first` to `last` fall behind. */
  *#evict(subscribers: Set<Subscriber>, first: number, last: number): Generator<void> {
    for (const subscriber of subscribers) {
      if (subscriber.next <= last) subscriber.fallBehind(Math.max(first, subscriber.next));
      if (this.#slice.spend(1)) yield;
    }
  }

  *#dispatch(pending: Pending): Generator<void> {
    const { bulk, revision } = pending;
    const slice = this.#slice;
    const touched: Group[] = [];
    for (const change of bulk === undefined ? pending.changes : this.#withBulk(bulk, pending.changes)) {
      const groups = change === undefined ? [] : this.#groups.containing(change.key);
      for (const group of groups) {
        if (!this.#collect(pending, group, change as Change, groups.length, touched))
          yield* this.#evict(group.subscribers, revision, revision);
        if (slice.spend(LIST_STEPS)) yield;
      }
      if (slice.spend(1)) yield;
    }
    const header = this.#replica.header(revision);
    for (const group of touched) {
      const { changes, subscribers } = group;
      group.changes = null;
      if (changes === null) continue;
      const batches: (Batch | undefined)[] = [];
      for (const subscriber of subscribers) {
        const { format, next } = subscriber;
        let batch = batches[format];
        if (batch === undefined) {
          batch = batches[format] = new Batch(format);
          for (const change of changes) {
            batch.add(change);
            if (slice.spend(LIST_STEPS)) yield;
          }
        }
        // The subscriber may have left while the batch was built.
        if (next <= revision && batch.events.length > 0 && subscribers.has(subscriber))
          subscriber.onEvents(batch, header);
        if (slice.spend(LIST_STEPS)) yield;
      }
    }
  }

  /** Adds a change to one of the `sharers` groups that watch its key. Returns false if the group has dropped its changes instead. */
  #collect(pending: Pending, group: Group, change: Change, sharers: number, touched: Group[]): boolean {
    if (group.revision !== pending.revision) {
      group.revision = pending.revision;
      group.changes = [];
      group.bytes = 0;
      touched.push(group);
    }
    if (group.changes === null || group.changes.push(change) <= GUARANTEED_CHANGES) return true;
    const bytes = REFERENCE_BYTES + Math.ceil(OBJECT_BYTES / sharers);
    if (bytes <= this.#memory.free) {
      group.bytes += bytes;
      this.#charge(pending, bytes);
      return true;
    }
    group.changes = null;
    this.#charge(pending, -group.bytes);
    return false;
  }

  /** Yields the watched changes of a revision in the history's order, and undefined for each run of keys that it skips. */
  *#withBulk({ pasts, removals, revision }: Changeset, changes: readonly Change[]): Generator<Change | undefined> {
    for (const removal of removals) {
      for (const before of this.#watchedIn(removal)) {
        if (before === undefined || pasts.has(before.key)) yield undefined;
        else yield new Change({ revision, key: before.key, before, appendedAt: -1 }, null);
      }
    }
    yield* changes;
  }

  /** Yields the watched items of a bulk delete. It seeks past the other keys, and yields undefined for each seek. */
  *#watchedIn(removal: Removal): Generator<Item | undefined> {
    for (let from = this.#groups.firstCovered(removal.prefix); from !== undefined;) {
      const items = removal.from(from);
      from = undefined;
      for (const item of items) {
        const covered = this.#groups.firstCovered(item.key);
        if (covered !== item.key) {
          from = covered;
          break;
        }
        yield item;
      }
      yield undefined;
    }
  }
}
