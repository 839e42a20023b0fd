// Dispatches each new revision to the synced watches, which are those that have caught up with the store.
//
// While the store applies an entry, the feed only captures the changes of watched keys into the backlog, and `work`
// dispatches them later. If revisions are missing, because the backlog was full or a snapshot has replaced the state,
// the backlog holds a gap (an entry with only the range of those revisions) instead. A gap, or a revision that is too
// large to collect, makes the watches fall behind, so that they read the history or end as compacted.

import { chargeBytes, mustPause, type Steps, type WorkBudget } from "../../runtime/index.js";
import {
  Dispatcher,
  heapBytesOf,
  type ByteString,
  type Changeset,
  type Item,
  type KvStore,
  type Range,
  type Removal,
  type StoreListener,
  type WatchGroup,
} from "../../kvraft/internal.js";
import type { ResponseHeader } from "../messages.js";
import type { Replica } from "../replica.js";
import type { MemoryShare } from "./budgets.js";
import { Batch, Change } from "./events.js";

/** A synced watch, as the feed sees it. */
export interface Subscriber extends Range {
  /**
   * The bits of the watch's filters and `prevKv` (events.ts). Subscribers of one range and format share their events.
   */
  readonly format: number;
  /** The first revision that the subscriber needs. */
  readonly next: number;
  /** Receives the events of one revision. The arguments are shared with other subscribers. */
  onEvents(batch: Batch, header: ResponseHeader): void;
  /** The feed cannot deliver the changes from `revision` on. The subscriber must leave it. */
  fallBehind(revision: number): void;
}

/**
 * The subscribers of one key range, with the changes that they are to receive. A group's `bytes` are the memory that
 * dropping its changes would free.
 */
type Group = WatchGroup<Subscriber, Change>;

/** A revision in the backlog, or a gap. */
interface Pending {
  readonly revision: number;
  /** The last revision of a gap, or 0 if this is no gap. */
  gapEnd: number;
  readonly changes: readonly Change[];
  /**
   * The revision's changeset, if it has bulk deletes (`removals`, whose keys are not listed one by one) that touch
   * watched keys.
   */
  readonly bulk: Changeset | undefined;
  /** The memory that is charged for this entry. */
  bytes: number;
  /** The callbacks of `afterBacklog`, which run once this entry has been dispatched. */
  callbacks: (() => void)[] | undefined;
}

/** The memory of a backlog entry or a `Change`, without keys and values, and of one reference to it. */
const OBJECT_BYTES = 200;
const REFERENCE_BYTES = 8;
/** A range may collect this many changes of a revision even if the memory share is used up. */
const GUARANTEED_CHANGES = 16;
/**
 * Dispatching a bulk delete decodes the deleted items into objects, which may fill this fraction of the heap. It is the
 * same fraction that a store may fill if it keeps its items as objects.
 */
const DECODED_FRACTION = 1 / 3;
/** With this cluster version, `heapBytesOf` measures an item as an object, and not as a record in a packed page. */
const AS_OBJECT = 2;
/** Adding a change to a list takes this fraction of a step, the unit of work in a time slice (budgets.ts). */
const LIST_STEPS = 1 / 8;

/**
 * The base class drives the dispatch of each backlog entry, and calls the protected methods below in this order:
 * 1. `changesOf` lists the entry's changes, and `keyOf` finds the groups that watch each.
 * 2. `bytesOf` and `account` charge the change to each such group. If a group has no room, its subscribers get
 *    `onMissed`.
 * 3. `deliver` hands the collected changes to the subscribers.
 * 4. `onDispatched` follows once the entry has left the backlog.
 */
export class Feed extends Dispatcher<Subscriber, Change, Pending> implements StoreListener {
  readonly #replica: Replica;
  readonly #store: KvStore;
  readonly #memory: MemoryShare;
  readonly #onBacklog: () => void;
  readonly #subscribers = new Set<Subscriber>();
  /** The store's revision when the feed last heard from it. */
  #seenRevision = 0;
  /** The heap that is left for the deleted items of the revision that is being dispatched. */
  #freeHeapBytes = Infinity;

  constructor(replica: Replica, memory: MemoryShare, budget: WorkBudget, onBacklog: () => void) {
    super(budget);
    this.#replica = replica;
    this.#store = replica.store;
    this.#memory = memory;
    this.#onBacklog = onBacklog;
  }

  /** The subscribers have been handed all changes up to this revision. */
  get dispatched(): number {
    const { firstPending } = this;
    return firstPending === undefined ? this.#store.revision : firstPending - 1;
  }

  get hasBacklog(): boolean {
    return this.backlog.length > 0;
  }

  /** Calls back, between two revisions, once the present backlog has been dispatched. */
  afterBacklog(callback: () => void): void {
    if (!this.hasBacklog) return callback();
    const last = this.backlog.at(this.backlog.length - 1) as Pending;
    last.callbacks ??= [];
    last.callbacks.push(callback);
  }

  /** Adds a subscriber, whose `next` must be above the store's revision. */
  add(subscriber: Subscriber): void {
    // A subscriber is its own key range.
    this.subscribe(/* range */ subscriber, subscriber);
    this.#subscribers.add(subscriber);
    this.#seenRevision = this.#store.revision;
    this.#store.hooks.listener = this;
  }

  /** Removes a subscriber, if it is subscribed. */
  delete(subscriber: Subscriber): void {
    if (!this.#subscribers.delete(subscriber)) return;
    this.unsubscribe(/* range */ subscriber, subscriber);
    // A listener takes all writes off their fast path.
    if (this.#subscribers.size === 0) this.#store.hooks.listener = undefined;
  }

  /** Stops listening and drops the backlog. */
  close(): void {
    if (this.#store.hooks.listener === this) this.#store.hooks.listener = undefined;
    this.#subscribers.clear();
    for (const pending of this.backlog) this.#changeMemory(pending, -pending.bytes);
  }

  // ---- inside apply -------------------------------------------------------------------------------------------------

  *onChanges(changeset: Changeset): Steps {
    const { undoRecords, removals, revision } = changeset;
    this.#seenRevision = revision;
    const { items } = this.#store.view;
    const changes: Change[] = [];
    let bytes = OBJECT_BYTES;

    // An undo record holds a changed key's earlier item.
    for (const past of undoRecords.values()) {
      // Count the lookup of these bytes as CPU work of the time slice in which the entry is applied.
      chargeBytes(past.key.length);
      if (mustPause()) yield;
      if (!this.#isWatched(past.key)) continue;
      const after = items.get(past.key) ?? null;
      // A key that was created and deleted again has not changed.
      if (past.before === null && after === null) continue;
      const change = new Change(past, after);
      changes.push(change);
      bytes += OBJECT_BYTES + change.bytes;
    }

    const isBulk = removals.some(({ prefix }) => this.overlaps(prefix));
    if (changes.length === 0 && !isBulk) return;
    if (this.hasBacklog && bytes > this.#memory.free) return this.#pushGap(revision, revision);
    const bulk = isBulk ? changeset : undefined;
    // A single revision is always accepted. Its values were in the store a moment ago, so it takes little new memory.
    const chargedBytes = Math.max(0, Math.min(bytes, this.#memory.free));
    this.#push({ revision, gapEnd: 0, changes, bulk, bytes: 0, callbacks: undefined }, chargedBytes);
  }

  #isWatched(key: ByteString): boolean {
    // `firstCovered` returns the first watched key from a key on.
    return this.groups.firstCovered(key) === key;
  }

  onReplaced(): void {
    const { revision } = this.#store;
    if (revision > this.#seenRevision) this.#pushGap(this.#seenRevision + 1, revision);
    this.#seenRevision = revision;
  }

  /** Records the revisions from `revision` to `gapEnd` as a gap in the backlog. */
  #pushGap(revision: number, gapEnd: number): void {
    // The first entry cannot be extended, because its dispatch may have begun.
    const last = this.backlog.length > 1 ? this.backlog.at(this.backlog.length - 1) : undefined;
    if (last !== undefined && last.gapEnd > 0) {
      last.gapEnd = gapEnd;
    } else {
      this.#push({ revision, gapEnd, changes: [], bulk: undefined, bytes: 0, callbacks: undefined }, OBJECT_BYTES);
    }
  }

  #push(pending: Pending, bytes: number): void {
    this.backlog.push(pending);
    this.#changeMemory(pending, bytes);
    this.#onBacklog();
  }

  #changeMemory(pending: Pending, bytes: number): void {
    pending.bytes += bytes;
    this.#memory.change(bytes);
  }

  // ---- dispatch -----------------------------------------------------------------------------------------------------

  /** Dispatches the backlog until the slice is over. */
  work(): void {
    this.drain();
  }

  protected override dispatch(pending: Pending): Generator<void> {
    const { gapEnd, revision } = pending;
    this.#freeHeapBytes = (this.#replica.runtime.heapBytes ?? Infinity) * DECODED_FRACTION;
    return gapEnd > 0 ? this.reportMissed(this.#subscribers, revision, gapEnd) : super.dispatch(pending);
  }

  protected override onDispatched(pending: Pending): void {
    this.#changeMemory(pending, -pending.bytes);
    if (pending.callbacks !== undefined) for (const callback of pending.callbacks) callback();
  }

  protected onMissed(subscriber: Subscriber, revision: number): void {
    subscriber.fallBehind(revision);
  }

  protected changesOf({ bulk, changes }: Pending): Iterable<Change | undefined> {
    return bulk === undefined ? changes : this.#withBulk(bulk, changes);
  }

  protected keyOf({ key }: Change): ByteString {
    return key;
  }

  /** Each group pays for its reference to a change, and the groups that watch the key split the object's fixed size. */
  protected bytesOf(_change: Change, groupCount: number): number {
    return REFERENCE_BYTES + Math.ceil(OBJECT_BYTES / groupCount);
  }

  /**
   * Charges the memory of a change that a group collects. Returns false if there is no room, so that the group's
   * changes are dropped.
   */
  protected account(pending: Pending, group: Group, count: number, bytes: number): boolean {
    this.budget.spend(LIST_STEPS);
    if (count <= GUARANTEED_CHANGES) return true;
    if (bytes > this.#memory.free || this.#freeHeapBytes < 0) {
      this.#changeMemory(pending, -group.bytes);
      return false;
    }
    group.bytes += bytes;
    this.#changeMemory(pending, bytes);
    return true;
  }

  protected *deliver({ revision }: Pending, groups: readonly Group[]): Generator<void> {
    const { budget } = this;
    const header = this.#replica.header(revision);
    for (const { changes, subscribers } of groups) {
      if (changes === null) continue;
      const batches: (Batch | undefined)[] = [];
      for (const subscriber of subscribers) {
        const { format, next } = subscriber;
        let batch = batches[format];
        if (batch === undefined) {
          batch = batches[format] = new Batch(format);
          for (const change of changes) {
            batch.add(change);
            if (budget.spend(LIST_STEPS)) yield;
          }
        }
        // The subscriber may have left while the batch was built.
        if (next <= revision && batch.events.length > 0 && subscribers.has(subscriber)) {
          subscriber.onEvents(batch, header);
        }
        if (budget.spend(LIST_STEPS)) yield;
      }
    }
  }

  /**
   * Yields the watched changes of a revision in the history's order, and undefined for each run of keys that it skips,
   * so that the caller can count that work and pause.
   */
  *#withBulk(
    { undoRecords, removals, revision }: Changeset,
    changes: readonly Change[],
  ): Generator<Change | undefined> {
    for (const removal of removals) {
      for (const before of this.#watchedIn(removal)) {
        if (before === undefined) {
          yield undefined;
          continue;
        }

        // `account` drops the groups' changes once the decoded items have used up their heap.
        this.#freeHeapBytes -= heapBytesOf(before, AS_OBJECT);
        // A key with an undo record is covered by `changes`.
        if (undoRecords.has(before.key)) {
          yield undefined;
        } else {
          // An `appendedAt` of -1 says that the change is no append, so `before` has the whole old value.
          yield new Change({ revision, key: before.key, before, appendedAt: -1 }, null);
        }
      }
    }
    yield* changes;
  }

  /** Yields the watched items of a bulk delete. It seeks past the other keys, and yields undefined for each seek. */
  *#watchedIn(removal: Removal): Generator<Item | undefined> {
    let runStart = this.groups.firstCovered(removal.prefix);
    while (runStart !== undefined) {
      // Scan one run of watched keys. It ends at the first key that is not watched, or with the deleted items.
      let nextRunStart: ByteString | undefined;
      for (const item of removal.from(runStart)) {
        const watchedKey = this.groups.firstCovered(item.key);
        if (watchedKey !== item.key) {
          nextRunStart = watchedKey;
          break;
        }
        yield item;
      }
      yield undefined;
      runStart = nextRunStart;
    }
  }
}
