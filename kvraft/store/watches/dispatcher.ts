// Hands the changes of each revision to the watches of their keys, for the Clerk's watches and for etcd's.
//
// Watches of the same range form a group, and an interval tree finds the groups of a key, so a write costs nothing for
// watches of other keys. Revisions wait in a backlog, and are dispatched in order and in slices: one deleteRange, or
// one put with 100,000 watches, must not block the event loop. A dispatch first collects the revision's changes per
// group, and then delivers each group's changes to its subscribers. A subclass defines what a change is, how many a
// group may collect, and how they are delivered.

import { Queue, type WorkBudget } from "../../../runtime/index.js";
import type { ByteString } from "../../etcd-commands.js";
import { RangeTree, type Range } from "./range-tree.js";

/** The units of the budget that it costs to pass over a group that has dropped its changes. */
const SKIP_COST = 1 / 8;

/** The subscribers of one range. */
export interface WatchGroup<S, C> extends Range {
  readonly subscribers: Set<S>;
  /** The id of the last dispatch that has touched the range. */
  lastDispatchId: number;
  /** The changes that the running dispatch has collected. Null if they were too many. */
  changes: C[] | null;
  /** The bytes that the subclass has counted for `changes`. */
  bytes: number;
}

/**
 * `S` is a subscriber, whose `next` is the first revision that it needs. `C` is a change of one key, and `P` a revision
 * in the backlog. Looking up one key costs one unit of the budget. `budget.spend` returns true once the budget is used
 * up.
 */
export abstract class Dispatcher<S extends { readonly next: number }, C, P extends { readonly revision: number }> {
  protected readonly budget: WorkBudget;
  protected readonly groups = new RangeTree<WatchGroup<S, C>>();
  protected readonly backlog = new Queue<P>();
  /** The dispatch of the first revision in the backlog, if it has begun. */
  #current: Generator<void> | undefined;
  #lastDispatchId = 0;

  constructor(budget: WorkBudget) {
    this.budget = budget;
  }

  /**
   * Returns the changes of a revision. If finding the next change takes long, the iterator may return undefined in
   * between. That costs one unit of the budget, and lets the dispatch pause.
   */
  protected abstract changesOf(pending: P): Iterable<C | undefined>;

  protected abstract keyOf(change: C): ByteString;

  /**
   * Returns the bytes that a change counts for in each group that watches its key. There are `sharers` such groups.
   * They all hold the same object, so a subclass that counts memory may divide its size among them.
   */
  protected abstract bytesOf(change: C, sharers: number): number;

  /**
   * Called for each change that a group collects, which then has `count` of them. Returns false if that is too many.
   * The dispatcher then drops them (`changes` becomes null), collects no more for this revision, and calls `onMissed`
   * for the subscribers.
   */
  protected abstract account(pending: P, group: WatchGroup<S, C>, count: number, bytes: number): boolean;

  /**
   * Delivers the collected changes of the groups that have not dropped them, and yields whenever the budget is spent.
   */
  protected abstract deliver(pending: P, groups: readonly WatchGroup<S, C>[]): Generator<void>;

  /** Tells a subscriber that it will not get the changes of `revision`. */
  protected abstract onMissed(subscriber: S, revision: number): void;

  /** Called after a revision has left the backlog. */
  protected onDispatched?(pending: P): void;

  /** The first revision that has not been dispatched in full, or undefined if there is no backlog. */
  get firstPending(): number | undefined {
    return this.backlog.at(0)?.revision;
  }

  protected subscribe(range: Range, subscriber: S): void {
    let group = this.groups.get(range);
    if (group === undefined) {
      group = { from: range.from, to: range.to, subscribers: new Set(), lastDispatchId: 0, changes: null, bytes: 0 };
      this.groups.add(group);
    }
    group.subscribers.add(subscriber);
  }

  /** Returns whether the subscriber was subscribed. */
  protected unsubscribe(range: Range, subscriber: S): boolean {
    const group = this.groups.get(range);
    if (group?.subscribers.delete(subscriber) !== true) return false;
    if (group.subscribers.size === 0) this.groups.delete(group);
    return true;
  }

  /** Whether any key with this prefix is watched. */
  protected overlaps(prefix: ByteString): boolean {
    // The keys with a prefix are consecutive, and begin with the prefix itself. So test the first watched key from
    // there.
    return this.groups.firstCovered(prefix)?.startsWith(prefix) === true;
  }

  /** Dispatches the backlog until the budget is spent. Returns whether more is left. */
  protected drain(): boolean {
    for (let first = this.backlog.at(0); first !== undefined; first = this.backlog.at(0)) {
      if (this.budget.isSpent) return true;
      this.#current ??= this.dispatch(first);
      if (this.#current.next().done !== true) return true;
      this.#current = undefined;
      this.backlog.shift();
      this.onDispatched?.(first);
    }
    return false;
  }

  /**
   * Collects one revision's changes in the groups that watch them, and delivers them. Yields when the budget is spent.
   */
  protected *dispatch(pending: P): Generator<void> {
    const { budget } = this;
    const dispatchId = ++this.#lastDispatchId;
    const touched: WatchGroup<S, C>[] = [];

    for (const change of this.changesOf(pending)) {
      // Undefined is no change, only a chance to pause (see `changesOf`), so it concerns no group.
      const groups = change === undefined ? [] : this.groups.containing(this.keyOf(change));
      const bytes = groups.length === 0 ? 0 : this.bytesOf(change as C, groups.length);
      for (const group of groups) {
        // On its first change in this revision, a group starts a new list.
        if (group.lastDispatchId !== dispatchId) {
          group.lastDispatchId = dispatchId;
          group.changes = [];
          group.bytes = 0;
          touched.push(group);
        }

        if (group.changes === null) {
          if (budget.spend(SKIP_COST)) yield;
          continue;
        }

        group.changes.push(change as C);
        const fits = this.account(pending, group, group.changes.length, bytes);
        if (!fits) {
          group.changes = null;
          yield* this.reportMissed(group.subscribers, pending.revision, pending.revision);
        }
        if (budget.isSpent) yield;
      }
      if (budget.spend(1)) yield;
    }

    if (touched.length > 0) yield* this.deliver(pending, touched);
    for (const group of touched) group.changes = null;
  }

  /** Tells the subscribers that need one of the revisions from `first` to `last` that they have missed it. */
  protected *reportMissed(subscribers: ReadonlySet<S>, first: number, last: number): Generator<void> {
    for (const subscriber of subscribers) {
      if (subscriber.next <= last) this.onMissed(subscriber, Math.max(first, subscriber.next));
      if (this.budget.spend(1)) yield;
    }
  }
}
