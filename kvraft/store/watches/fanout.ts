// Hands each revision's changes to the Clerk's watches, each of which watches a prefix. dispatcher.ts has the part that
// this shares with etcd's watches.
//
// Revisions are dispatched at once, and together draw on one budget of steps. When that is used up, they wait in order.
// The server then calls `work` in later turns of the event loop, and each call renews the budget.
//
// Subscribers and rows name keys as text, as the Clerk does. The dispatcher matches keys as bytes, so this class
// converts them (kvraft/keys.ts). Only `watches` takes bytes, because the store calls it.

import { getOrMake, WorkBudget } from "../../../runtime/index.js";
import type { RevisionRow } from "../../commands.js";
import type { ByteString } from "../../etcd-commands.js";
import { toByteString, prefixEnd } from "../../keys.js";
import { Dispatcher, type WatchGroup } from "./dispatcher.js";
import { UNBOUNDED, type Range } from "./range-tree.js";
import { bytesOfRow, MAX_REVISION_CHANGES } from "../reads.js";
import { decodedRevision, type StoredRevision, type StoredRow } from "../items/stored-rows.js";
import type { LongText } from "../items/stored-value.js";

export interface Subscriber {
  readonly prefix: string;
  /** The first revision that the subscriber needs. */
  readonly next: number;
  /** Receives one revision's changes. The array is shared with other subscribers. `bytes` is its size in a reply. */
  onChanges(changes: StoredRevision, bytes: number): void;
  /** Called instead of `onChanges` if the revision's changes are too large for one reply. */
  onTooLarge(revision: number): void;
}

type Group = WatchGroup<Subscriber, StoredRow>;

interface Published {
  readonly revision: number;
  readonly rows: Iterable<StoredRow>;
}

/** The key lookups and subscriber notifications that may run before yielding to the event loop: a few milliseconds. */
const SLICE_STEPS = 4096;
/** Measuring or decoding this much of a value takes about as long as a step. */
const BYTES_PER_STEP = 2048;

export class Fanout extends Dispatcher<Subscriber, StoredRow, Published> {
  /** Called when revisions wait for `work`. Without it everything is dispatched at once. */
  onBacklog: (() => void) | undefined;
  readonly #maxReplyBytes: number;
  /** The store keeps long strings encoded (`LongText`). This caches their decoded form during one dispatch. */
  readonly #decodedTexts = new Map<LongText, string>();
  #earlierSteps = 0;
  #size = 0;

  constructor(maxReplyBytes: number) {
    super(new WorkBudget(SLICE_STEPS));
    this.#maxReplyBytes = maxReplyBytes;
  }

  get size(): number {
    return this.#size;
  }

  /** Keys looked up and subscribers notified so far, for tests and benchmarks. */
  get steps(): number {
    return this.#earlierSteps + this.budget.spent;
  }

  /** Adds a subscriber, whose `next` must be above the store's revision. */
  add(subscriber: Subscriber): void {
    this.subscribe(rangeOf(subscriber), subscriber);
    this.#size++;
  }

  /** Removes a subscriber, if it is subscribed. */
  delete(subscriber: Subscriber): void {
    if (this.unsubscribe(rangeOf(subscriber), subscriber)) this.#size--;
  }

  /** Whether any stored key with this prefix may be watched. */
  watches(prefix: string): boolean {
    // `prefix` is a stored key's start, with one character for each byte. Under cluster version 1, bytes from 0xEE on
    // may be stored as other characters, up to U+01FF. So cut the prefix before its first character from U+00EE on.
    // That is safe, because a shorter prefix can only match more watches.
    return this.overlaps(prefix.replace(/[\u00ee-\u01ff].*/s, ""));
  }

  /**
   * Dispatches or queues a revision. `rows` may be iterated later, so it must not depend on the store's current state.
   */
  publish(revision: number, rows: Iterable<StoredRow>): void {
    this.backlog.push({ revision, rows });
    // If earlier revisions are waiting, `work` will get to this one.
    if (this.backlog.length > 1) return;

    const isUnfinished = this.drain();
    if (!isUnfinished) return;
    if (this.onBacklog === undefined) {
      while (this.work());
    } else {
      this.onBacklog();
    }
  }

  /** Dispatches the next slice of the backlog. Returns whether more is left. */
  work(): boolean {
    this.#earlierSteps += this.budget.spent;
    this.budget.renew();
    return this.drain();
  }

  /**
   * Returns the changes with their long strings decoded. A long poll calls it from `onChanges`, to build its reply.
   * Each string is decoded only once, however many polls get it.
   */
  decoded(changes: StoredRevision): RevisionRow {
    return decodedRevision(changes, (text) =>
      getOrMake(this.#decodedTexts, text, () => {
        this.budget.spend(Math.floor(text.byteLength / BYTES_PER_STEP));
        return text.toString();
      }),
    );
  }

  protected override onDispatched(): void {
    if (this.#decodedTexts.size > 0) this.#decodedTexts.clear();
  }

  protected changesOf({ rows }: Published): Iterable<StoredRow> {
    return rows;
  }

  protected keyOf(row: StoredRow): ByteString {
    return toByteString(row[0]);
  }

  protected bytesOf(row: StoredRow): number {
    const bytes = bytesOfRow(row);
    this.budget.spend(Math.floor(bytes / BYTES_PER_STEP));
    return bytes;
  }

  /** One revision's changes under a prefix must fit into a reply, in bytes and in number. */
  protected account(_pending: Published, group: Group, count: number, bytes: number): boolean {
    group.bytes += bytes;
    return group.bytes <= this.#maxReplyBytes && count <= MAX_REVISION_CHANGES;
  }

  protected *deliver({ revision }: Published, groups: readonly Group[]): Generator<void> {
    for (const { bytes, changes, subscribers } of groups) {
      if (changes === null) continue;
      const revisionChanges: StoredRevision = [revision, ...changes];
      for (const subscriber of subscribers) {
        if (subscriber.next <= revision) subscriber.onChanges(revisionChanges, bytes);
        if (this.budget.spend(1)) yield;
      }
    }
  }

  protected onMissed(subscriber: Subscriber, revision: number): void {
    subscriber.onTooLarge(revision);
  }
}

function rangeOf({ prefix }: Subscriber): Range {
  const from = toByteString(prefix);
  return { from, to: prefixEnd(from) || UNBOUNDED };
}
