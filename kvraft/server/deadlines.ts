// When each lease expires on one leader's monotonic clock.
//
// There are two kinds of lease. The lease behind a key's TTL is usually a packed record: its deadline follows from the
// leader's timestamp on its write, and the store keeps those records in order already (store/leases/ttl-leases.ts). Any
// other lease is an object, whose deadline the leader sets and keeps in a heap. term-expiry.ts takes the due leases of
// both kinds from here.

import type { Int64 } from "../etcd-commands.js";
import type { Granted } from "../store/leases/leases.js";
import { isTtlLease, type TtlLeases } from "../store/leases/ttl-leases.js";
import { DeadlineHeap } from "./deadline-heap.js";

export class Deadlines {
  /** The leases whose expiry has been proposed, with their deadlines. */
  readonly ending = new Map<Int64, number>();
  readonly #heap = new DeadlineHeap();
  readonly #ttls: () => TtlLeases;
  readonly #ttlOrigin: () => number;

  /** `ttlOrigin` returns when the TTL clock showed 0 on the monotonic clock, or Infinity while that is unknown. */
  constructor(ttls: () => TtlLeases, ttlOrigin: () => number) {
    this.#ttls = ttls;
    this.#ttlOrigin = ttlOrigin;
  }

  /** No deadline is earlier than this, which is Infinity if there is none. */
  get next(): number {
    return Math.min(this.#heap.next, this.#nextTtl);
  }

  get #nextTtl(): number {
    return this.#ttlOrigin() + this.#ttls().nextEndMs;
  }

  /** Like `next`, among the TTLs of keys and those other leases that pass `test`. */
  nextOf(test: (lease: Granted) => boolean): number {
    return Math.min(this.#heap.nextOf(test), this.#nextTtl);
  }

  get(lease: Granted): number | undefined {
    if (!isTtlLease(lease)) return this.#heap.get(lease);
    const origin = this.#ttlOrigin();
    return origin === Infinity ? undefined : origin + this.#ttls().endOf(lease);
  }

  /** Sets a deadline, except that of a key's TTL. */
  set(lease: Granted, time: number): void {
    if (!isTtlLease(lease)) this.#heap.set(lease, time);
  }

  delete(lease: Granted): void {
    this.#heap.delete(lease);
  }

  /** Marks leases with about `maxKeys` keys that are due at `nowMs` as ending, and returns them, the earliest first. */
  takeDue(nowMs: number, maxKeys: number): Int64[] {
    const taken: { readonly id: Int64; readonly time: number }[] = [];
    let keysLeft = maxKeys;
    const take = (lease: Granted): boolean => {
      if (this.ending.has(lease.id)) return true;
      if (keysLeft <= 0) return false;
      const time = this.get(lease) as number;
      taken.push({ id: lease.id, time });
      this.#heap.delete(lease);
      this.ending.set(lease.id, time);
      keysLeft -= Math.max(1, lease.keyCount);
      return true;
    };
    const ttls = this.#ttls();
    // The store's records of TTLs are visited a page at a time. A page may have nothing that is due, so the number of
    // steps needs a bound too.
    for (let steps = 0; steps < maxKeys && this.next <= nowMs; steps++) {
      if (this.#heap.next <= this.#nextTtl) {
        take(this.#heap.first as Granted);
      } else {
        // `Math.max` keeps a rounding error from excluding the earliest TTL.
        ttls.takeEnded(Math.max(nowMs - this.#ttlOrigin(), ttls.nextEndMs), take);
      }
      if (keysLeft <= 0) break;
    }
    return taken.sort((a, b) => a.time - b.time).map(({ id }) => id);
  }

  /**
   * Removes a lease from `ending`. A key's TTL that still exists returns to the store's queue, which outlives this
   * leader's term.
   */
  release(id: Int64): void {
    this.ending.delete(id);
    const lease = this.#ttls().get(id);
    if (lease !== undefined) this.#ttls().save(lease);
  }
}
