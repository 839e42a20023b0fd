// When each lease expires on one leader's monotonic clock.
//
// Deadlines come from two places, and this class presents them to term-expiry.ts as one queue:
// - The TTLs of keys. The store has these in a queue of its own, ordered by their end on the replicated TTL clock
//   (store/leases/ttl-leases.ts). This class only converts their ends to the monotonic clock.
// - All other leases. The leader sets their deadlines itself, and keeps them in a heap.
//
// A lease that is due moves from its queue to `ending`, and stays there while its expiry is in flight.

import { Heap } from "../../runtime/index.js";
import type { Int64 } from "../etcd-commands.js";
import type { Granted } from "../store/leases/leases.js";
import { isPackedLease, type TtlLeases } from "../store/leases/ttl-leases.js";

export class Deadlines {
  /** The leases whose expiry has been proposed, with their deadlines. */
  readonly ending = new Map<Int64, number>();
  readonly #heap = new Heap<Granted>();
  readonly #ttls: () => TtlLeases;
  readonly #ttlOrigin: () => number;

  /** `ttlOrigin` returns when the TTL clock showed 0 on the monotonic clock, or Infinity while that is unknown. */
  constructor(ttls: () => TtlLeases, ttlOrigin: () => number) {
    this.#ttls = ttls;
    this.#ttlOrigin = ttlOrigin;
  }

  /** No deadline is earlier than this, which is Infinity if there is none. */
  get next(): number {
    return Math.min(this.#heap.lowest, this.#nextTtl);
  }

  get #nextTtl(): number {
    return this.#ttlOrigin() + this.#ttls().nextEndMs;
  }

  /** Like `next`, among the TTLs of keys and those other leases that pass `test`. */
  nextOf(test: (lease: Granted) => boolean): number {
    return Math.min(this.#heap.lowestOf(test), this.#nextTtl);
  }

  get(lease: Granted): number | undefined {
    if (!isPackedLease(lease)) return this.#heap.get(lease);
    const origin = this.#ttlOrigin();
    return origin === Infinity ? undefined : origin + this.#ttls().endOf(lease);
  }

  /** Sets a lease's deadline. It does nothing for a key's TTL, whose deadline the store determines. */
  set(lease: Granted, time: number): void {
    if (!isPackedLease(lease)) this.#heap.set(lease, time);
  }

  delete(lease: Granted): void {
    this.#heap.delete(lease);
  }

  /**
   * Moves leases that are due at `nowMs` to `ending`, and returns their ids, the earliest first. It stops once they
   * have `maxKeys` keys in total.
   */
  takeDue(nowMs: number, maxKeys: number): Int64[] {
    const taken: { readonly id: Int64; readonly time: number }[] = [];
    let keysLeft = maxKeys;
    /** Moves a lease to `ending`. Returns false if the batch is full, and the lease must stay in its queue. */
    const moveToEnding = (lease: Granted): boolean => {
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
    // One step takes one lease from the heap, or searches one page of the store's TTLs. A page may have nothing that is
    // due, so the steps need a limit of their own.
    const maxSteps = maxKeys;
    for (let steps = 0; steps < maxSteps && this.next <= nowMs; steps++) {
      if (this.#heap.lowest <= this.#nextTtl) {
        moveToEnding(this.#heap.first as Granted);
      } else {
        const ttlClockMs = nowMs - this.#ttlOrigin();
        // The earliest TTL is due, but after a rounding error `ttlClockMs` could fall just short of its end.
        const endedByMs = Math.max(ttlClockMs, ttls.nextEndMs);
        ttls.takeEnded(endedByMs, moveToEnding);
      }
      if (keysLeft <= 0) break;
    }
    return taken.sort((a, b) => a.time - b.time).map(({ id }) => id);
  }

  /** Removes a lease from `ending`, because its expiry is no longer in flight. */
  release(id: Int64): void {
    this.ending.delete(id);

    // If it is a key's TTL and still exists, saving it puts it back into the store's queue, which outlives this term.
    const lease = this.#ttls().get(id);
    if (lease !== undefined) this.#ttls().save(lease);
  }
}
