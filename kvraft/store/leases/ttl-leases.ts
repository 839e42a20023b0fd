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
import { MAX_PACKED_KEY, type RecordFormat, type RecordReader, type RecordWriter } from "../tree/records.js";
import { checkedRecord, readPage } from "../tree/saved-pages.js";
import { ttlEpochAt, ttlStartOf } from "./epoch.js";
import type { TtlClock } from "./ttl-clock.js";

/**
 * A lease as the tree stores it. The tree requires the field names `key`, `version` and `modified`, which have other
 * meanings here. Snapshots hold these records.
 */
export interface TtlRecord {
  /** The id, as `ID_BYTES` big-endian bytes. */
  readonly key: string;
  /** The TTL in milliseconds. */
  readonly version: number;
  /** The start of the TTL on the TTL clock. */
  readonly modified: number;
  /** The lease's key, or null if it has none, several, or a pointer to it (key-refs.ts). */
  readonly attached: string | null;
}

const ID_BYTES = 7;

function keyOfId(id: number): string {
  const high = Math.floor(id / 2 ** 32);
  const low = id >>> 0;
  return String.fromCharCode(
    high >>> 16,
    byte(high >>> 8),
    byte(high),
    low >>> 24,
    byte(low >>> 16),
    byte(low >>> 8),
    byte(low),
  );
}

const byte = (bits: number): number => bits & 0xff;

function idOfKey(key: string): number {
  let id = 0;
  for (let i = 0; i < key.length; i++) id = id * 256 + key.charCodeAt(i);
  return id;
}

const isPackedId = (id: Int64): id is number => Number.isSafeInteger(id) && id > 0;

const TTL_RECORD: RecordFormat<TtlRecord> = {
  fits({ key, attached }: TtlRecord): boolean {
    return key.length === ID_BYTES && isPackedId(idOfKey(key)) && (attached?.length ?? 0) <= MAX_PACKED_KEY;
  },
  write({ version, modified, attached }: TtlRecord, output: RecordWriter): void {
    output.number(version);
    output.number(modified);
    output.number(Number(attached !== null));
    output.latin1(attached ?? "");
  },
  read(key: string, input: RecordReader): TtlRecord {
    const version = input.number();
    const modified = input.number();
    return { key, version, modified, attached: input.number() === 0 ? null : input.latin1() };
  },
};

/**
 * Whether a lease belongs in `TtlLeases`, which it does if a record can describe it. A record has no field for an owner
 * or for `isOwn`, and holds only non-negative integers. So the lease must be dedicated to one key, have no owner, and
 * count by the TTL clock, in whole milliseconds.
 *
 * The answer never changes for one `Granted`, because a renewal replaces that object.
 */
export function isPackedLease({ id, isOwn, owner, epoch, ttlMs }: Granted): boolean {
  const hasWholeTimes = Number.isSafeInteger(ttlStartOf(epoch)) && Number.isSafeInteger(ttlMs) && ttlMs >= 0;
  return isOwn && hasWholeTimes && owner === undefined && isPackedId(id);
}

export class TtlLeases {
  readonly #clock: TtlClock;
  readonly #lookup: Lookup;
  readonly #keyRefs: KeyRefs | undefined;
  /** The tree computes a record's weight from its `version` and `modified`, which here are the TTL and its start. */
  readonly #records = new PriorityList(TTL_RECORD, (ttlMs, startMs) => -this.#endOf(ttlMs, startMs));
  /** The rare leases to which a client has attached further keys. */
  readonly #withSeveralKeys = new Map<Int64, Granted>();
  /** The downtime that this replica has counted as the leader. It affects only the queue. */
  confirmed: ConfirmedTime | undefined;

  constructor(clock: TtlClock, lookup: Lookup, keyRefs?: KeyRefs) {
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

  /** Returns the lease that a record describes. */
  leaseOf({ key, version: ttlMs, modified: startMs, attached }: TtlRecord): Granted {
    const id = idOfKey(key);

    // A lease with several keys has an object. But the record may come from an old view of the tree, and the id may
    // belong to a newer lease by now. So the object is used only if it matches the record.
    const known = attached === null ? this.#withSeveralKeys.get(id) : undefined;
    if (known?.ttlMs === ttlMs && ttlStartOf(known.epoch) === startMs) return known;

    const terms = { id, ttlMs, isOwn: true, owner: undefined };
    const itemKey = attached ?? this.#keyRefs?.get(id);
    return new Granted(terms, ttlEpochAt(startMs), this.#lookup, itemKey === undefined ? [] : [itemKey]);
  }

  /** Adds or updates a lease, and puts it into the queue. */
  save(lease: Granted): void {
    const { id, ttlMs, epoch, keyCount } = lease;
    if (keyCount > 1) {
      this.#withSeveralKeys.set(id, lease);
    } else {
      this.#withSeveralKeys.delete(id);
    }

    this.#keyRefs?.delete(id);
    const attached = keyCount === 1 ? this.#copyOrReferTo(id, lease.keyFrom("") as string) : null;
    this.#records.add({ key: keyOfId(id as number), version: ttlMs, modified: ttlStartOf(epoch) as number, attached });
  }

  /**
   * Returns the key for the lease's record. If the key is long, `keyRefs` refers to it instead, and this returns null.
   */
  #copyOrReferTo(id: Int64, itemKey: string): string | null {
    const hasRef = this.#keyRefs?.add(id, itemKey) ?? false;
    return hasRef ? null : itemKey;
  }

  delete({ id }: Granted): void {
    this.#withSeveralKeys.delete(id);
    this.#keyRefs?.delete(id);
    this.#records.deleteKey(keyOfId(id as number));
  }

  /**
   * Iterates over the leases as they are now, whatever changes later. With `startedAfterMs` it skips the earlier ones
   * cheaply.
   */
  all(startedAfterMs?: number): Generator<Granted> {
    const records = this.#records.freeze();
    // A record's `modified` is the start of its TTL. The two empty bounds mean all ids.
    return this.#leasesOf(
      startedAfterMs === undefined ? records.from() : records.modifiedAfter(startedAfterMs, "", ""),
    );
  }

  *#leasesOf(records: Iterable<TtlRecord>): Generator<Granted> {
    for (const record of records) yield this.leaseOf(record);
  }

  // ---- the queue: all times are on the TTL clock --------------------------------------------------------------------

  /** No lease in the queue ends before this. */
  get nextEndMs(): number {
    return -this.#records.maxWeight;
  }

  endOf({ epoch, ttlMs }: Granted): number {
    return this.#endOf(ttlMs, ttlStartOf(epoch) as number);
  }

  #endOf(ttlMs: number, startMs: number): number {
    return startMs + ttlMs - this.#clock.extraMs(startMs, this.confirmed);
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
    if (!this.#clock.hasExtra(this.confirmed)) return;

    // `reweigh` recomputes the weights in one leaf, and returns a key of the next leaf.
    let nextKey = this.#records.reweigh("");
    while (nextKey !== undefined) {
      yield;
      nextKey = this.#records.reweigh(nextKey);
    }
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------

  /** Returns the leaves as they are now, or null if a lease has several keys, which its record cannot name. */
  leaves(): Iterable<Leaf<TtlRecord>> | null {
    return this.#withSeveralKeys.size > 0 ? null : this.#records.freeze().leaves();
  }

  /** Adds the leases of a saved page. @throws InvariantError */
  restorePage(records: unknown): void {
    const page = readPage<TtlRecord>(records, (bytes, offset) => checkedRecord(TTL_RECORD, bytes, offset));
    this.#records.append(page);
    this.#clock.leases += page.slots.length;
  }
}
