// The replicated table of leases, and the clock that lets their TTLs survive a change of leader.
//
// The *lease clock* is the time for which the cluster has had a leader. A leader advances it by writing a *checkpoint*
// entry to the log now and then. A new leader gives each lease what remains of its TTL by that clock.
//
// An *epoch* is a group of leases whose TTLs start at the same time. A checkpoint updates epochs and not leases, so it
// costs the same for any number of leases. An epoch goes through these states:
//
//   fresh     -- any checkpoint ------------------> closing -- the next checkpoint --> started
//   renewing  -- a new leader's first checkpoint --> closing
//
// A lease without keep-alives joins the fresh epoch. Its TTL starts only at the second checkpoint, because the first
// may have been proposed before the grant. So no lease is ever charged for time before its grant.
//
// Keep-alives are not logged. A lease that its holder renews therefore joins the renewing epoch, whose TTLs do not
// start while this leader leads. Only the first keep-alive under each leader goes through the log, to move the lease
// into that leader's renewing epoch.
//
// For example, a lock has a TTL of 10 s, and its holder dies with the leader. The next leader's first checkpoint closes
// the lock's epoch, and its second starts that epoch at 61 s. If this leader's last checkpoint says 65 s, a third
// leader gives the lock 6 s.
//
// From cluster version 3 on, the lease of a key with a TTL counts by another clock, which includes downtime
// (ttl-clock.ts). Such a *TTL lease* (`isPackedLease`) is packed into a page of `ttls`. All other leases are objects.
//
// A lease is *dedicated* if it belongs to one key and ends with it, and *shared* otherwise. The flag for that is
// `isOwn`, as in "the key's own lease". A lease's `owner` is something else: the user who created it.
//
// The store can run on Paxos as well as on Raft. Paxos may commit an earlier leader's entry after those of a later
// leader, which is why checkpoints carry their term.

import { charge, mustPause, runToEnd, type Steps } from "../../../runtime/index.js";
import { bareItemOf, Granted, type Epoch } from "./granted.js";
import type { Int64 } from "../../etcd-commands.js";
import { fromByteString, toVersion1Key } from "../../keys.js";
import type { ConfirmedTime } from "../../stamps.js";
import { IdMap } from "../id-map.js";
import type { Item, Lookup } from "../items/items.js";
import type { KeyPointer } from "../key-pointers.js";
import type { KeyRefs } from "../key-refs.js";
import type { KeyEncoder } from "../stored-commands.js";
import { TtlClock, ttlStartOf } from "./ttl-clock.js";
import { isPackedLease, TtlLeases } from "./ttl-leases.js";

export { Granted };

/**
 * The placeholder `startMs` of a group of leases (epoch) whose TTLs have not started to run. A `fresh` epoch starts at
 * the second checkpoint from now, and a `closing` one at the next. A `renewing` epoch stays open as long as its leader
 * leads. The numbers are part of the snapshot format.
 */
export const Pending = { fresh: -1, closing: -2, renewing: -3 } as const;

/**
 * A lease with more keys than this is large: its keys are deleted lazily. Deleting this many takes a few milliseconds.
 */
export const LARGE_LEASE_KEYS = 2048;

/** The work of adding or removing a lease, including its deadline on the leader. */
const CHANGE_WORK = 4;

/** Receives lease events. `onKept` reports a grant or a renewal, and `onEnded` an expiry or a revocation. */
export interface LeaseListener {
  onKept(id: Int64, ttlMs: number, lease?: Granted): void;
  onEnded(id: Int64, lease?: Granted): void;
  /** Whether the lease's expiry is already in the log. It may commit at any time, so the lease must not be renewed. */
  isEnding(id: Int64): boolean;
  /** Returns the milliseconds until a lease expires, or undefined if replies may not include them yet. */
  timeLeft?(lease: Granted): number | undefined;
  /** A snapshot has replaced all leases. */
  onReplaced(): void;
}

export type LeaseRow = readonly [id: Int64, ttlMs: number, isOwn: boolean];
/** A lease in a snapshot of cluster version 2. */
export type TimedLeaseRow = readonly [...LeaseRow, startMs: number, owner: string | null];

export class Leases {
  listener: LeaseListener | undefined;
  /** @internal Converts a key from a client's text to its stored form, which depends on the cluster version. */
  encodeKey: KeyEncoder = toVersion1Key;
  /** The lease clock, and the term of the leader that advanced it last. */
  clockMs = 0;
  term = 0;
  /** @internal */
  readonly ttlClock = new TtlClock();
  /** @internal */
  readonly ttls: TtlLeases;
  readonly #lookup: Lookup;
  readonly #keyRefs: KeyRefs | undefined;
  /** The leases that are objects, by id. */
  readonly #byId = new IdMap<Granted>();
  /** The same leases in a dense array, which a snapshot can copy quickly. */
  readonly #table: Granted[] = [];
  /**
   * The leases that have or once had over `LARGE_LEASE_KEYS` keys. Deleted keys are detached from them at once, not
   * lazily, so their key counts and highest key versions are exact. A lease that shrinks stays in this set until it has
   * fewer than two keys.
   */
  readonly #large = new Set<Granted>();
  #sharedCount = 0;
  /** The number of leases of each user. */
  readonly #owners = new Map<string, number>();
  /**
   * The epochs that have not started. `#fresh` takes new leases, and the next checkpoint moves it to `#closing`, whose
   * epochs start at the checkpoint after that. `#renewing` has the leases that get keep-alives.
   */
  #fresh: Epoch = { startMs: Pending.fresh };
  #closing: Epoch[] = [{ startMs: Pending.closing }];
  #renewing: Epoch = { startMs: Pending.renewing };
  #renewingCount = 0;
  /**
   * The epoch (shared TTL start time) of the last lease read from a snapshot. The next lease can usually reuse the
   * object.
   */
  #lastRestoredEpoch: Epoch = this.#fresh;
  /** Leases that have ended within the open transaction. Null outside of one. */
  #endedInTransaction: Map<Int64, Granted> | null = null;

  constructor(lookup: Lookup = () => undefined, keyRefs?: KeyRefs) {
    this.#lookup = lookup;
    this.#keyRefs = keyRefs;
    this.ttls = new TtlLeases(this.ttlClock, lookup, keyRefs);
  }

  get size(): number {
    return this.#table.length + this.ttls.size;
  }

  /** @internal The leases that are objects, which include all shared ones and all with an owner. This is not a copy. */
  get objects(): readonly Granted[] {
    return this.#table;
  }

  /** @internal The number of dedicated leases that have an object. */
  get dedicatedObjects(): number {
    return this.#table.length - this.#sharedCount + this.ttls.objectCount;
  }

  /** The number of leases that are not tied to one key. */
  get sharedCount(): number {
    return this.#sharedCount;
  }

  /** @internal The users that own a lease. */
  get owners(): Iterable<string> {
    return this.#owners.keys();
  }

  /**
   * Whether the leader must keep writing checkpoints, which advance both clocks. It need not if all leases get
   * keep-alives, because the next leader gives those their full TTL anyway.
   */
  get needsClock(): boolean {
    return this.size > this.#renewingCount;
  }

  get(id: Int64): Granted | undefined {
    return this.objectOf(id) ?? this.ttls.get(id);
  }

  /** @internal Like `get`, but only among `objects`. */
  objectOf(id: Int64): Granted | undefined {
    return this.#byId.get(id);
  }

  /** Grants a lease, or returns false if the id is in use. `isRenewed` is true if keep-alives will follow. */
  grant(id: Int64, ttlMs: number, isOwn = false, isRenewed = true, owner?: string): boolean {
    if (this.get(id) !== undefined) return false;

    const epoch = isRenewed ? this.#renewing : this.#startTtl(ttlMs);
    const lease = new Granted({ id, ttlMs, isOwn, owner }, epoch, this.#lookup);
    this.#insert(lease);
    this.listener?.onKept(id, ttlMs, lease);
    return true;
  }

  /**
   * Returns the epoch for a new lease without keep-alives. If the current command has the leader's timestamp, the TTL
   * clock records the deadline, and the TTL starts at once. Otherwise the TTL waits for checkpoints of the lease clock.
   */
  #startTtl(ttlMs: number): Epoch {
    return this.ttlClock.start(ttlMs) ?? this.#fresh;
  }

  /** Handles a keep-alive, which resets the lease to its full TTL. Returns that TTL, or 0 if the lease has ended. */
  keep(id: Int64): number {
    const lease = this.get(id);
    if (lease === undefined || this.listener?.isEnding(id) === true) return 0;
    this.listener?.onKept(id, lease.ttlMs, lease);
    return lease.ttlMs;
  }

  /** Ends a lease, and returns its keys as text, in order. Returns undefined if there is no such lease. */
  end(id: Int64): readonly string[] | undefined {
    const lease = this.take(id);
    return lease && Array.from(lease.keysFrom(""), fromByteString);
  }

  /** Ends a lease and returns it, or undefined if there is no such lease. The caller must delete the lease's keys. */
  take(id: Int64): Granted | undefined {
    const lease = this.get(id);
    return lease && this.#endLease(lease);
  }

  /**
   * Removes a lease. Inside a transaction the listener is told only at the end, because a rollback may revive the
   * lease.
   */
  #endLease(lease: Granted): Granted {
    const { id } = lease;
    this.#remove(lease);
    if (this.#endedInTransaction === null) {
      this.listener?.onEnded(id, lease);
    } else {
      this.#endedInTransaction.set(id, lease);
    }
    return lease;
  }

  /** @deprecated Put the key with the lease. This attaches only its name. */
  attach(id: Int64, text: string): void {
    this.attachItem(bareItemOf(this.encodeKey(text), id), () => false);
  }

  /** Attaches an item to its lease. A lease that becomes large drops the items for which `isDeleted` is true. */
  attachItem(item: Item, isDeleted: (item: Item) => boolean): void {
    const lease = item.lease === 0 ? undefined : this.get(item.lease);
    if (lease === undefined) return;
    lease.attach(item, this.#pointerFor(lease, item));

    if (lease.keyCount > LARGE_LEASE_KEYS && !this.#large.has(lease)) {
      for (const { key } of lease.items.filter(isDeleted)) lease.detach(key);
      // Dropping the deleted keys may have left only the new key, which is too few for `#large`.
      if (lease.keyCount > 1) this.#large.add(lease);
    }

    // For a packed lease, `get` has returned a copy, so the change must be written back.
    if (isPackedLease(lease)) this.ttls.save(lease);
  }

  /** @internal Tells an item's lease of the item's next version. */
  updateItem(item: Item): void {
    const lease = this.get(item.lease);
    lease?.update(item, this.#pointerFor(lease, item));
  }

  /** A lease that is packed into a page cannot hold a pointer, so `TtlLeases` keeps one for it. */
  #pointerFor(lease: Granted, item: Item): KeyPointer | undefined {
    return isPackedLease(lease) ? undefined : this.#keyRefs?.pointerTo(item);
  }

  /** Detaches a key. Returns the lease if it was dedicated to that key and has therefore ended. */
  detach(id: Int64, key: string): Granted | undefined {
    return this.detachStored(id, this.encodeKey(key));
  }

  /** @internal Like `detach`, for a key in its stored form. */
  detachStored(id: Int64, key: string): Granted | undefined {
    const lease = id === 0 ? undefined : this.get(id);
    lease?.detach(key);
    return lease && this.#afterDetach(lease);
  }

  /**
   * Detaches a deleted key range from the large leases at once. Smaller leases lose those keys during garbage
   * collection.
   */
  detachRange(from: string, to: string): void {
    for (const lease of this.#large) {
      lease.detachRange(from, to);
      this.#afterDetach(lease);
    }
  }

  /** Updates the tables after a lease has lost keys. Returns the lease if it has ended with its last key. */
  #afterDetach(lease: Granted): Granted | undefined {
    if (lease.keyCount < 2) this.#large.delete(lease);
    if (lease.isOwn && lease.keyCount === 0) return this.#endLease(lease);
    if (isPackedLease(lease)) this.ttls.save(lease);
    return undefined;
  }

  // ---- listing all leases: `each` iterates, and the others are copies in different shapes ---------------------------

  /** Returns all leases with their ids. An id beyond 2^53 is rounded here, and exact in `lease.id`. */
  all(): Iterable<readonly [id: number, lease: Granted]> {
    return this.list().map((lease) => [Number(lease.id), lease]);
  }

  /** Returns all leases as rows, sorted by id. An id beyond 2^53 is rounded. */
  rows(): (readonly [id: number, ttlMs: number, isOwn: boolean])[] {
    return this.list()
      .map(({ id, ttlMs, isOwn }) => [Number(id), ttlMs, isOwn] as const)
      .sort(([a], [b]) => a - b);
  }

  /** Returns a copy of the list of all leases, or of a part of it. */
  list(start?: number, end?: number): Granted[] {
    return [...this.each()].slice(start, end);
  }

  /** @internal Iterates over the leases that exist now, without holding an object for each. */
  each(): Generator<Granted> {
    return concat(this.#table.slice(), this.ttls.all());
  }

  // ---- the tables ---------------------------------------------------------------------------------------------------

  #insert(lease: Granted): void {
    if (isPackedLease(lease)) {
      this.ttls.save(lease);
    } else {
      this.#byId.set(lease.id, lease);
      lease.slot = this.#table.length;
      this.#table.push(lease);
    }
    if (lease.keyCount > LARGE_LEASE_KEYS) this.#large.add(lease);
    this.#updateTotals(lease, 1);
  }

  #remove(lease: Granted): void {
    if (isPackedLease(lease)) {
      this.ttls.delete(lease);
    } else {
      this.#byId.delete(lease.id);
      // Keep the table dense: its last lease moves into the freed slot.
      const last = this.#table.pop() as Granted;
      if (last !== lease) {
        this.#table[lease.slot] = last;
        last.slot = lease.slot;
      }
      lease.slot = -1;
    }
    this.#large.delete(lease);
    this.#updateTotals(lease, -1);
  }

  /** Updates the counts of leases by owner and by kind. `change` is 1 for an added lease, and -1 for a removed one. */
  #updateTotals({ epoch, isOwn, owner = "" }: Granted, change: number): void {
    // Every change of the table passes here, so this is also where its CPU work is reported.
    charge(CHANGE_WORK);

    if (owner !== "") {
      const count = (this.#owners.get(owner) ?? 0) + change;
      if (count === 0) {
        this.#owners.delete(owner);
      } else {
        this.#owners.set(owner, count);
      }
    }

    if (!isOwn) this.#sharedCount += change;
    if (epoch === this.#renewing) this.#renewingCount += change;
    if (ttlStartOf(epoch) !== undefined) this.ttlClock.leases += change;
  }

  // ---- transactions -------------------------------------------------------------------------------------------------

  /**
   * Starts keeping the leases that end during a transaction, so that a rollback can revive them with their deadlines.
   */
  beginTransaction(): void {
    this.#endedInTransaction = new Map();
  }

  get isInTransaction(): boolean {
    return this.#endedInTransaction !== null;
  }

  /** Returns the ids of the leases that have ended within the transaction so far. */
  ended(): Set<Int64> {
    return new Set(this.#endedInTransaction?.keys());
  }

  /** Brings back a lease that has ended within the open transaction. Does nothing for any other id. */
  revive(id: Int64): void {
    const lease = this.#endedInTransaction?.get(id);
    if (lease === undefined) return;
    this.#endedInTransaction?.delete(id);
    this.#insert(lease);
  }

  endTransaction(): void {
    runToEnd(this.endTransactionInSteps());
  }

  /** @internal */
  *endTransactionInSteps(): Steps {
    for (const [id, lease] of this.#endedInTransaction ?? []) {
      charge(1);
      this.listener?.onEnded(id, lease);
      if (mustPause()) yield;
    }
    this.#endedInTransaction = null;
  }

  // ---- the lease clock ----------------------------------------------------------------------------------------------

  /**
   * Returns how much of its TTL a lease had left when the lease clock showed `clockMs`, and the TTL clock `ttlClockMs`.
   * `confirmed` is downtime that the leader has established from the wall clocks, but may not have logged yet.
   */
  remainingMs(
    { epoch, ttlMs }: Granted,
    clockMs: number,
    ttlClockMs = this.ttlClock.ms,
    confirmed?: ConfirmedTime,
  ): number {
    const { startMs } = epoch;
    const ttlStartMs = ttlStartOf(epoch);
    if (ttlStartMs !== undefined) {
      // `extraMs` is downtime that counts for this TTL, although the TTL clock does not include it (wall-deadlines.ts).
      return ttlMs - Math.max(0, ttlClockMs - ttlStartMs) - this.ttlClock.extraMs(ttlStartMs, confirmed);
    }
    // A negative start is one of `Pending`: the TTL has not begun to run.
    return startMs < 0 ? ttlMs : ttlMs - Math.max(0, clockMs - startMs);
  }

  /** Whether a leader of this term may serve a keep-alive without an entry in the log. */
  isRenewing(lease: Granted, term: number): boolean {
    return lease.epoch === this.#renewing && this.term === term;
  }

  /**
   * @internal Whether a lease would still have its full TTL if the leader of `term` failed now. If so, that leader may
   * confirm a keep-alive before it is in the log. The answer allows for one checkpoint that is still in flight.
   */
  keepsFullTtl({ epoch }: Granted, term: number): boolean {
    // A closing epoch is safe only once this term has a checkpoint. Until then, Paxos may still commit an earlier
    // leader's checkpoint, which would start the epoch's TTLs too early.
    return epoch === this.#renewing || (epoch.startMs === Pending.closing && this.term === term);
  }

  /**
   * Applies a checkpoint entry: advances the clock and the epochs, and moves the `renewed` leases to the renewing
   * epoch.
   */
  checkpoint(term: number, clockMs: number, renewed: readonly Int64[]): void {
    runToEnd(this.checkpointInSteps(term, clockMs, renewed));
  }

  /** @internal */
  *checkpointInSteps(term: number, clockMs: number, renewed: readonly Int64[]): Steps {
    // Ignore a checkpoint from an earlier term: Paxos can choose an earlier leader's entry after those of a later one.
    if (term < this.term) return;
    this.clockMs = Math.max(this.clockMs, clockMs);

    // The closing epochs start now. The fresh epoch closes, and under a new leader so does the renewing epoch.
    for (const epoch of this.#closing) epoch.startMs = this.clockMs;
    this.#closing = [this.#fresh];
    this.#fresh = { startMs: Pending.fresh };
    if (term > this.term) {
      this.term = term;
      this.#closing.push(this.#renewing);
      this.#renewing = { startMs: Pending.renewing };
      this.#renewingCount = 0;
    }
    for (const epoch of this.#closing) epoch.startMs = Pending.closing;

    // A lease's epoch is immutable, so a renewed lease is replaced with a copy. The listener sees the old object end,
    // and the copy being kept.
    for (const id of renewed) {
      if (mustPause()) yield;
      const lease = this.get(id);
      if (lease === undefined) continue;

      this.#endLease(lease);
      const moved = lease.movedTo(this.#renewing);
      this.#insert(moved);
      this.listener?.onKept(id, moved.ttlMs, moved);
    }
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------

  /** Returns a snapshot of the current leases. The rows are built lazily. */
  snapshot(): Iterable<TimedLeaseRow> {
    return this.rowsOf(this.each());
  }

  /** @internal Like `snapshot`, for some of the leases. */
  rowsOf(leases: Iterable<Granted>): Iterable<TimedLeaseRow> {
    // The rows are built later, and by then a checkpoint may have started these epochs. So note their state now.
    const pending = new Map([this.#fresh, this.#renewing, ...this.#closing].map((epoch) => [epoch, epoch.startMs]));
    return (function* () {
      for (const { id, ttlMs, isOwn, owner = null, epoch } of leases) {
        yield [id, ttlMs, isOwn, pending.get(epoch) ?? epoch.startMs, owner] as const;
      }
    })();
  }

  /**
   * Adds a lease from a snapshot. Leases with the same start share an epoch again, if it is pending or they are
   * adjacent.
   */
  restore([id, ttlMs, isOwn, startMs = Pending.renewing, owner]: LeaseRow | TimedLeaseRow): void {
    const known = [this.#lastRestoredEpoch, this.#fresh, this.#renewing, ...this.#closing];
    this.#lastRestoredEpoch = known.find((epoch) => epoch.startMs === startMs) ?? { startMs };
    this.#insert(new Granted({ id, ttlMs, isOwn, owner: owner ?? undefined }, this.#lastRestoredEpoch, this.#lookup));
  }
}

function* concat<T>(first: Iterable<T>, second: Iterable<T>): Generator<T> {
  yield* first;
  yield* second;
}
