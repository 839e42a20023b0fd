// Backpressure on the writes that add TTLs, so that they cannot outrun expiry.
//
// While expiry is late, this is a token bucket that expiry fills: two expired leases pay for one new TTL, so the
// backlog shrinks. The requests that wait are served by self-clocked fair queuing, in which a small one overtakes large
// ones. A request that a lock may depend on never waits. All shards of a group share one throttle, because they share
// one log.
//
// This class never holds a request that adds no TTL. Such a request can still be delayed, because the service keeps
// each client's writes in order, and an earlier one may be waiting here.

import type { Permit } from "../../service/internal.js";
import { servesLock, ttlsIn } from "../command-table.js";
import type { WriteOp } from "../commands.js";

/** Expiry is late if its batches are full, and the earliest key that still exists is overdue by this much. */
export const LATE_MS = 500;
const TTLS_PER_EXPIRY = 1 / 2;

interface Waiter {
  readonly ttls: number;
  /** The virtual time at which its request would end. */
  readonly finish: number;
  /** Lets the request go. The request calls `onReplied` once it has its reply. */
  readonly resolve: (onReplied: Permit) => void;
}

export class TtlThrottle {
  /** The `TermExpiry` objects, one for each store, that have reported being late. Only their identity matters. */
  readonly #late = new Set<object>();
  /** Ordered by `finish`. */
  readonly #waiters: Waiter[] = [];
  #virtualTime = 0;
  /**
   * The tokens in the bucket: the number of new TTLs that may be added while expiry is late. Any positive credit admits
   * a whole request, so the credit can become negative, and later requests wait until expiry has paid that back.
   */
  #credit = 0;
  #ttlsInFlight = 0;
  readonly #window: number;

  /**
   * `window` is the number of leases that expiry may have in flight. Requests that have waited are released with about
   * that many TTLs in flight, because releasing them all would make expiry late again. Unused credit also accumulates
   * up to `window`, so a light writer does not wait at all.
   */
  constructor(window: number) {
    this.#window = window;
  }

  /** Whether `admit` may hold a request. */
  get isActive(): boolean {
    return this.#late.size > 0 || this.#waiters.length > 0;
  }

  /** Returns null if a request may enter the log now, and otherwise resolves when it may. */
  admit(ops: readonly (WriteOp | null)[]): Promise<Permit> | null {
    if (!this.isActive) return null;
    const ttls = ops.reduce((sum, op) => sum + ttlsIn(op), 0);
    if (ttls === 0 || ops.some(servesLock)) return null;
    if (this.#waiters.length === 0 && this.#credit > 0) {
      this.#credit -= ttls;
      return null;
    }
    return new Promise((resolve) => {
      const finish = this.#virtualTime + ttls;
      const before = this.#waiters.findLastIndex((waiter) => waiter.finish <= finish);
      this.#waiters.splice(before + 1, 0, { ttls, finish, resolve });
      this.#release();
    });
  }

  /** Notes whether a store's expiry is late, and how many leases it has ended since its last report. */
  report(expiry: object, isLate: boolean, expired = 0): void {
    if (isLate) {
      this.#late.add(expiry);
    } else {
      this.#late.delete(expiry);
    }

    if (this.#late.size === 0) {
      this.#credit = 0;
    } else {
      const earned = expired * TTLS_PER_EXPIRY;
      this.#credit = Math.min(this.#credit + earned, this.#window);
    }
    this.#release();
  }

  /** Lets one request go, because the log has refused an expiry. Writers must not stop if expiry does. */
  onStalled(): void {
    this.#credit = Math.max(this.#credit, 1);
    this.#release();
  }

  #release(): void {
    while (this.#ttlsInFlight < this.#window && (this.#late.size === 0 || this.#credit > 0)) {
      const waiter = this.#waiters.shift();
      if (waiter === undefined) return;
      const { ttls, finish, resolve } = waiter;
      this.#virtualTime = finish;
      if (this.#late.size > 0) this.#credit -= ttls;
      this.#ttlsInFlight += ttls;
      resolve(() => {
        this.#ttlsInFlight -= ttls;
        this.#release();
      });
    }
  }
}
