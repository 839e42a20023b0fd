// Attaches keys to leases, and detaches them. All keys here are in their stored form (../../keys.ts).
//
// When a large range of keys is deleted, their leases go on listing them until the garbage is collected
// (../keyspace.ts). That would not do for a *large* lease. Revoking it deletes its keys without reading them, so its
// key count and highest key version must be exact. The large leases are therefore tracked, and lose a deleted range at
// once.

import type { Int64 } from "../../etcd-commands.js";
import type { Item } from "../items/items.js";
import type { Granted } from "./granted.js";
import type { LeaseTable } from "./lease-table.js";

/** A lease with more keys than this is large. Deleting this many one by one takes a few milliseconds. */
export const LARGE_LEASE_KEYS = 2048;

export class LeaseKeys {
  readonly #table: LeaseTable;
  readonly #endLease: (lease: Granted) => void;
  /** The leases that are large, or once were. A lease that shrinks stays until it has fewer than two keys. */
  readonly #large = new Set<Granted>();

  /** `endLease` is called for a dedicated lease that has lost its last key. */
  constructor(table: LeaseTable, endLease: (lease: Granted) => void) {
    this.#table = table;
    this.#endLease = endLease;
  }

  /** A lease that is revived or renewed joins the table with its keys, so it may be large from the start. */
  onLeaseAdded(lease: Granted): void {
    if (lease.keyCount > LARGE_LEASE_KEYS) this.#large.add(lease);
  }

  onLeaseRemoved(lease: Granted): void {
    this.#large.delete(lease);
  }

  /** A lease that becomes large drops the items for which `isDeleted` is true. */
  attach(item: Item, isDeleted: (item: Item) => boolean): void {
    const lease = this.#leaseWithId(item.lease);
    if (lease === undefined) return;
    lease.attach(item, this.#table.pointerFor(lease, item));

    const hasBecomeLarge = lease.keyCount > LARGE_LEASE_KEYS && !this.#large.has(lease);
    if (hasBecomeLarge) {
      for (const { key } of lease.items.filter(isDeleted)) lease.detach(key);
      // Dropping the deleted keys may have left only the new key, which is too few for `#large`.
      if (lease.keyCount > 1) this.#large.add(lease);
    }
    this.#table.saveKeys(lease);
  }

  /** Tells an item's lease of the item's next version. A packed lease holds no version, so nothing needs saving. */
  update(item: Item): void {
    const lease = this.#table.get(item.lease);
    lease?.update(item, this.#table.pointerFor(lease, item));
  }

  detach(id: Int64, key: string): void {
    const lease = this.#leaseWithId(id);
    if (lease === undefined) return;
    lease.detach(key);
    this.#afterDetach(lease);
  }

  detachRangeFromLargeLeases(from: string, to: string): void {
    for (const lease of this.#large) {
      lease.detachRange(from, to);
      this.#afterDetach(lease);
    }
  }

  #afterDetach(lease: Granted): void {
    if (lease.keyCount < 2) this.#large.delete(lease);
    if (lease.isDedicated && lease.keyCount === 0) {
      this.#endLease(lease);
    } else {
      this.#table.saveKeys(lease);
    }
  }

  /** Most items have the id 0, for no lease, and need no lookup. */
  #leaseWithId(id: Int64): Granted | undefined {
    return id === 0 ? undefined : this.#table.get(id);
  }
}
