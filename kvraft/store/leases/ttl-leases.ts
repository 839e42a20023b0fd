// The leases behind keys with a TTL: each such key has a dedicated lease. There may be one for every key of the store,
// so they are usually packed records in a B+tree by id, and not objects.
//
// The same tree is the priority queue from which the leader takes the leases that are due. A lease's weight is its
// negated end on the TTL clock (ttl-clock.ts), so the heaviest one ends first. Every replica maintains that queue, and
// a new leader need not build one.
//
// For example, a TTL of 60 s that starts at 100 s weighs -160,000. One of 5 s that starts at 120 s weighs -125,000. The
// second is heavier, so `nextEndMs` is 125,000.

import type { Int64 } from "../../etcd-commands.js";
import type { ConfirmedTime } from "../../stamps.js";
import { Granted } from "./granted.js";
import type { Lookup } from "../items/items.js";
import type { KeyRefs } from "../key-refs.js";
import type { Leaf } from "../tree/leaf.js";
import { PriorityList } from "../tree/priority-list.js";
import { checkedRecord, readPage } from "../tree/saved-pages.js";
import { ttlEpochAt, ttlStartOf } from "./epoch.js";
import { decodeLeaseRecord, encodeLeaseRecord, isPackedId, keyOfId } from "./stored-forms.js";
import { LEASE_RECORD, type LeaseRecord } from "./stored-forms.js";
import type { TtlClock } from "./ttl-clock.js";

/**
 * Whether a lease belongs in `TtlLeases`, which it does if a record can describe it. A record has no field for an owner
 * or for `isDedicated`, and holds only non-negative integers.
 *
 * The answer never changes for one `Granted`, because a move to another epoch replaces that object.
 */
export function isPackedLease({ id, isDedicated, owner, epoch, ttlMs }: Granted): boolean {
  const hasWholeTimes = Number.isSafeInteger(ttlStartOf(epoch)) && Number.isSafeInteger(ttlMs) && ttlMs >= 0;
  return isDedicated && hasWholeTimes && owner === undefined && isPackedId(id);
}

export class TtlLeases {
  readonly #clock: TtlClock;
  readonly #lookup: Lookup;
  readonly #keyRefs: KeyRefs;
  /** The tree passes a record's TTL and start to the function that weighs it. */
  readonly #records = new PriorityList(LEASE_RECORD, (ttlMs, startMs) => -this.#endOf(ttlMs, startMs));
  /** The rare leases to which a client has attached further keys. */
  readonly #withSeveralKeys = new Map<Int64, Granted>();
  /** The downtime that this replica has counted as the leader. It affects only the queue. */
  confirmedDowntime: ConfirmedTime | undefined;

  constructor(clock: TtlClock, lookup: Lookup, keyRefs: KeyRefs) {
    this.#clock = clock;
    this.#lookup = lookup;
    this.#keyRefs = keyRefs;
  }

  get size(): number {
    return this.#records.size;
  }

  /** The number of leases that have several keys, and so need an object beside their record. */
  get objectCount(): number {
    return this.#withSeveralKeys.size;
  }

  /** Returns a copy of a lease. The caller must `save` it after a change of its keys. */
  get(id: Int64): Granted | undefined {
    const record = this.size > 0 && isPackedId(id) ? this.#records.find(keyOfId(id)) : undefined;
    return record && this.leaseOf(record);
  }

  leaseOf(record: LeaseRecord): Granted {
    const { id, ttlMs, startMs, itemKey } = decodeLeaseRecord(record);

    // A lease with several keys has an object. But the record may come from an old view of the tree, and the id may
    // belong to a newer lease by now. So the object is used only if it matches the record.
    const known = itemKey === null ? this.#withSeveralKeys.get(id) : undefined;
    if (known?.ttlMs === ttlMs && ttlStartOf(known.epoch) === startMs) return known;

    const terms = { id, ttlMs, isDedicated: true, owner: undefined };
    const key = itemKey ?? this.#keyRefs.get(id);
    return new Granted(terms, ttlEpochAt(startMs), this.#lookup, key === undefined ? [] : [key]);
  }

  /** Adds or updates a lease, and puts it into the queue. */
  save(lease: Granted): void {
    const { id, ttlMs, epoch, keyCount } = lease;
    if (keyCount > 1) {
      this.#withSeveralKeys.set(id, lease);
    } else {
      this.#withSeveralKeys.delete(id);
    }

    this.#keyRefs.delete(id);
    const itemKey = keyCount === 1 ? this.#copyOrReferTo(id, lease.keyFrom("") as string) : null;
    this.#records.add(encodeLeaseRecord({ id: id as number, ttlMs, startMs: epoch.startMs, itemKey }));
  }

  /**
   * Returns the key for the lease's record. If the key is long, `keyRefs` refers to it instead, and this returns null.
   */
  #copyOrReferTo(id: Int64, itemKey: string): string | null {
    const hasRef = this.#keyRefs.add(id, itemKey);
    return hasRef ? null : itemKey;
  }

  delete({ id }: Granted): void {
    this.#withSeveralKeys.delete(id);
    this.#keyRefs.delete(id);
    this.#records.deleteKey(keyOfId(id as number));
  }

  /**
   * Iterates over the leases as they are now, whatever changes later. With `startedAfterMs` it skips the earlier ones
   * cheaply.
   */
  all(startedAfterMs?: number): Generator<Granted> {
    const records = this.#records.freeze();
    // The tree knows a TTL's start as `modified`. The two empty bounds mean all ids.
    return this.#leasesOf(
      startedAfterMs === undefined ? records.from() : records.modifiedAfter(startedAfterMs, "", ""),
    );
  }

  *#leasesOf(records: Iterable<LeaseRecord>): Generator<Granted> {
    for (const record of records) yield this.leaseOf(record);
  }

  // ---- the queue: all times are on the TTL clock --------------------------------------------------------------------

  /** No lease in the queue ends before this. */
  get nextEndMs(): number {
    return -this.#records.maxWeight;
  }

  endOf({ epoch, ttlMs }: Granted): number {
    return this.#endOf(ttlMs, epoch.startMs);
  }

  #endOf(ttlMs: number, startMs: number): number {
    return startMs + ttlMs - this.#clock.extraMs(startMs, this.confirmedDowntime);
  }

  /**
   * Calls `take` for leases that have ended by `clockMs`. One call covers only one leaf of the tree: the leaf with the
   * lease that ends first. If `take` returns true, the lease no longer counts for `nextEndMs`. But it
   * exists until its expiry is applied, so a later call that visits the same leaf offers it again.
   */
  takeEnded(clockMs: number, take: (lease: Granted) => boolean): void {
    this.#records.takeHeaviest(-clockMs, (record) => take(this.leaseOf(record)));
  }

  /**
   * Orders the queue again after downtime was counted. It yields after each page, and the leases may change meanwhile.
   */
  *reorder(): Generator<void> {
    if (!this.#clock.hasExtra(this.confirmedDowntime)) return;

    // `reweigh` recomputes the weights in one leaf, and returns a key of the next leaf.
    let nextKey = this.#records.reweigh("");
    while (nextKey !== undefined) {
      yield;
      nextKey = this.#records.reweigh(nextKey);
    }
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------

  /** Returns the leaves as they are now, or null if a lease has several keys, which its record cannot name. */
  leaves(): Iterable<Leaf<LeaseRecord>> | null {
    return this.#withSeveralKeys.size > 0 ? null : this.#records.freeze().leaves();
  }

  /** Adds the leases of a saved page. @throws InvariantError */
  restorePage(records: unknown): void {
    const page = readPage<LeaseRecord>(records, (bytes, offset) => checkedRecord(LEASE_RECORD, bytes, offset));
    this.#records.append(page);
    this.#clock.leaseCount += page.slots.length;
  }
}
