// The writes that create and end leases. When a lease ends, the keys that are attached to it are deleted.
//
// - A *shared* lease is granted by a command of its own, and any number of puts may then name its id.
// - A *dedicated* lease gives one key its TTL. The put creates it, and it ends with its key.
//
// The command brings the id in both cases. A lease never ends by a replica's own clock: the leader logs its expiry.

import { mustPause, type Steps } from "../../../runtime/index.js";
import { followsOldRule } from "../../../service/internal.js";
import { Refused, type Refusal } from "../../commands.js";
import type { Int64 } from "../../etcd-commands.js";
import { ITEM_BYTES, Surcharge, type Item } from "../items/items.js";
import type { StoredValue } from "../items/stored-value.js";
import type { Keyspace } from "../keyspace.js";
import { LARGE_LEASE_KEYS, type Granted } from "../leases/leases.js";
import { heapRefusalOf, isRefusal, leaseObjectRefusalOf, type WriteContext } from "../refusals.js";
import type { ItemWrites } from "./item-writes.js";
import type { Revision } from "./revision.js";

/** The results of a grant and a revoke. Clients receive these numbers. */
const GRANTED = 1;
const ID_IN_USE = 0;
const REVOKED = 1;
const NO_SUCH_LEASE = 0;

export interface DedicatedLease {
  readonly id: number;
  readonly ttlMs: number;
  /** Whether it gets keep-alives, as the lease of a lock does. */
  readonly getsKeepAlives: boolean;
}

export class LeaseWrites {
  readonly #keys: Keyspace;
  readonly #revision: Revision;
  readonly #itemWrites: ItemWrites;

  constructor(keys: Keyspace, revision: Revision, items: ItemWrites) {
    this.#keys = keys;
    this.#revision = revision;
    this.#itemWrites = items;
  }

  *grant(id: Int64, ttlMs: number, owner: string | undefined, context: WriteContext): Steps<number | Refusal> {
    const keys = this.#keys;

    // A lease without keys takes memory too.
    yield* keys.makeRoom(this.#growthByGrant(context), context);
    const refusal = this.#refusalOfGrant(context);
    if (refusal !== null) return refusal;

    if (keys.leaseOf(id) !== undefined) return ID_IN_USE;
    const isGranted = keys.leases.grant({ id, ttlMs, isDedicated: false, owner }, /* getsKeepAlives */ true);
    return isGranted ? GRANTED : ID_IN_USE;
  }

  #refusalOfGrant(context: WriteContext): Refusal | null {
    const keys = this.#keys;
    const { rules, limits } = context;
    const sizeAfterGrant = (): number => keys.bytesIn(rules) + this.#growthByGrant(context);
    const fits = keys.collectUntilWithin(sizeAfterGrant, limits.stateBytes);
    if (!fits) return [Refused.stateBytes, sizeAfterGrant(), limits.stateBytes];
    return heapRefusalOf(keys, Surcharge.lease, context);
  }

  /** The bytes that a grant must find room for, on top of the store's size. */
  #growthByGrant(context: WriteContext): number {
    if (followsOldRule(context.rules, "grantCountsAllLeases")) return (this.#keys.leases.size + 1) * ITEM_BYTES;
    return Surcharge.lease;
  }

  /** Puts a key with a new dedicated lease, and returns the key's new version. A refused put leaves no lease behind. */
  putWithTtl(key: string, value: StoredValue, lease: DedicatedLease, context: WriteContext): number | Refusal {
    const keys = this.#keys;
    const { leases } = keys;
    const { id, ttlMs, getsKeepAlives } = lease;
    if (keys.leaseOf(id) !== undefined) return [Refused.lease, 0, 0];
    const item = keys.items.get(key);

    // The lease can be a packed record only if it gets no keep-alives, and if the TTL clock has accepted this command's
    // timestamp, which sets `commandEpoch`. Otherwise it is a JavaScript object, which needs room on the heap.
    const isObject = getsKeepAlives || leases.ttlClock.commandEpoch === undefined;
    const refusal = isObject ? leaseObjectRefusalOf(keys, item, context) : null;
    if (refusal !== null) return refusal;

    leases.grant({ id, ttlMs, isDedicated: true, owner: undefined }, getsKeepAlives);
    const result = this.#itemWrites.put(key, item, value, id, context);
    if (isRefusal(result)) {
      leases.end(id);
      return result;
    }

    // The put has attached the key only if that changed the key's lease id. Old data can have the id already.
    const hadStaleId = item?.lease === id;
    if (hadStaleId && !followsOldRule(context.rules, "staleLeaseIdsStay")) keys.attach(keys.items.get(key) as Item);
    return result;
  }

  /** Ends a lease of either kind, and deletes its keys. */
  *revoke(id: Int64, context: WriteContext): Steps<number> {
    const keys = this.#keys;
    const keyCount = keys.leaseOf(id)?.keyCount;
    if (keyCount === undefined) return NO_SUCH_LEASE;

    if (keyCount > LARGE_LEASE_KEYS && !followsOldRule(context.rules, "eagerRevocation")) {
      const removed = yield* keys.revokeLazily(id);
      this.#revision.recordLazyDelete(removed);
      return REVOKED;
    }

    const lease = keys.leases.end(id) as Granted;
    for (const key of lease.keysFrom("")) {
      // The lease may still list a key that a lazy delete has removed, and that may have been put again since.
      const item = keys.items.get(key);
      if (item?.lease === id) this.#itemWrites.delete(item, context);
      if (mustPause()) yield;
    }
    return REVOKED;
  }
}
