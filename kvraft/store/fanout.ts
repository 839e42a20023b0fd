// Hands the changes of each revision to the watches of their keys.
//
// A radix tree finds the watched prefixes of a key, so a write costs nothing for watches of other keys. Revisions are dispatched at
// once until a budget of steps is used up. After that they wait in order, and `work` continues in slices: one deleteRange, or one
// put with 100,000 watches, must not block the event loop.
//
// Prefixes and rows are the Clerk's text. The tree matches their bytes, which do not depend on the cluster version.

import { Queue } from "../../runtime/index.js";
import type { ChangeRow, RevisionRow } from "../commands.js";
import { toByteString } from "../keys.js";
import { PrefixTree } from "./prefix-tree.js";
import { bytesOfRow, MAX_REVISION_CHANGES } from "./reads.js";

export interface Subscriber {
  readonly prefix: string;
  /** The first revision that the subscriber needs. */
  readonly next: number;
  /** Receives one revision's changes. The array is shared with other subscribers. `bytes` is its size in a reply. */
  onChanges(changes: RevisionRow, bytes: number): void;
  /** Called instead of `onChanges` if the revision's changes are too large for one reply. */
  onTooLarge(revision: number): void;
}

/** The subscribers of one prefix, and the changes under that prefix in the revision that is being dispatched. */
interface Group {
  readonly subscribers: Set<Subscriber>;
  changes: [revision: number, ...ChangeRow[]] | null;
  bytes: number;
}

interface Published {
  readonly revision: number;
  readonly rows: Iterable<ChangeRow>;
}

/** The key lookups and subscriber notifications that may run before yielding to the event loop: a few milliseconds. */
const SLICE_STEPS = 4096;

export class Fanout {
  /** Called when revisions wait for `work`. Without it everything is dispatched at once. */
  onBacklog: (() => void) | undefined;
  /** Keys looked up and subscribers notified so far, for tests and benchmarks. */
  steps = 0;
  readonly #maxReplyBytes: number;
  readonly #groups = new PrefixTree<Group>();
  readonly #backlog = new Queue<Published>();
  /** The dispatch of the first revision in the backlog, if it has begun. */
  #current: Generator<void> | undefined;
  #sliceEnd = SLICE_STEPS;
  #size = 0;

  constructor(maxReplyBytes: number) {
    this.#maxReplyBytes = maxReplyBytes;
  }

  get size(): number {
    return this.#size;
  }

  /** The first revision that has not been dispatched in full, or undefined if there is no backlog. */
  get firstPending(): number | undefined {
    return this.#backlog.at(0)?.revision;
  }

  /** Adds a subscriber, whose `next` must be above the store's revision. */
  add(subscriber: Subscriber): void {
    const prefix = toByteString(subscriber.prefix);
    let group = this.#groups.get(prefix);
    if (group === undefined) this.#groups.set(prefix, (group = { subscribers: new Set(), changes: null, bytes: 0 }));
    group.subscribers.add(subscriber);
    this.#size++;
  }

  /** Removes a subscriber, if it is subscribed. */
  delete(subscriber: Subscriber): void {
    const prefix = toByteString(subscriber.prefix);
    const group = this.#groups.get(prefix);
    if (group?.subscribers.delete(subscriber) !== true) return;
    this.#size--;
    if (group.subscribers.size === 0) this.#groups.delete(prefix);
  }

  /** Whether any stored key with this prefix may be watched. */
  watches(prefix: string): boolean {
    // From a byte of 0xEE on, the form of a stored key depends on the cluster version.
    return this.#groups.overlaps(prefix.replace(/[\u00ee-\u01ff].*/s, ""));
  }

  /** Dispatches or queues a revision. `rows` may be iterated later, so it must not depend on the store's current state. */
  publish(revision: number, rows: Iterable<ChangeRow>): void {
    this.#backlog.push({ revision, rows });
    if (this.#backlog.length === 1 && this.#drain()) this.onBacklog?.();
  }

  /** Dispatches the next slice of the backlog. Returns whether more is left. */
  work(): boolean {
    this.#sliceEnd = this.steps + SLICE_STEPS;
    return this.#drain();
  }

  #drain(): boolean {
    for (let first = this.#backlog.at(0); first !== undefined; first = this.#backlog.at(0)) {
      this.#current ??= this.#dispatch(first);
      if (this.#current.next().done !== true) return true;
      this.#current = undefined;
      this.#backlog.shift();
    }
    return false;
  }

  #isSliceOver(): boolean {
    return ++this.steps > this.#sliceEnd && this.onBacklog !== undefined;
  }

  *#dispatch({ revision, rows }: Published): Generator<void> {
    const touched: Group[] = [];
    for (const row of rows) {
      let bytes = -1;
      this.#groups.forEachPrefixOf(toByteString(row[0]), (group) => {
        if (bytes < 0) bytes = bytesOfRow(row);
        if (group.changes === null) touched.push(group);
        group.changes ??= [revision];
        group.bytes += bytes;
        if (!this.#isTooLarge(group)) group.changes.push(row);
      });
      if (this.#isSliceOver()) yield;
    }
    for (const group of touched) {
      const { bytes, changes, subscribers } = group;
      const isTooLarge = this.#isTooLarge(group);
      group.changes = null;
      group.bytes = 0;
      for (const subscriber of subscribers) {
        if (subscriber.next <= revision && isTooLarge) subscriber.onTooLarge(revision);
        else if (subscriber.next <= revision) subscriber.onChanges(changes as RevisionRow, bytes);
        if (this.#isSliceOver()) yield;
      }
    }
  }

  /**
   * Whether one revision's changes under a prefix exceed a reply, in bytes or in number. The `+ 1` is for the first element of
   * `changes`, which is the revision. The array stops growing once it is over the limit.
   */
  #isTooLarge({ bytes, changes }: Group): boolean {
    return bytes > this.#maxReplyBytes || (changes?.length ?? 0) > MAX_REVISION_CHANGES + 1;
  }
}
