// The passes over all leases by which a leader sets their deadlines: when its term begins, and when it finds more time
// without a leader (downtime). A store may have millions of leases, so term-expiry.ts runs each pass in slices.
//
// The store keeps leases in two places. `packed` has the TTLs of single keys in pages, and orders them by their end
// itself. `objects` has all other leases, whose deadlines the leader must set one by one.

import type { Int64 } from "../etcd-commands.js";
import type { Granted } from "../store/leases/leases.js";
import type { Deadlines } from "./deadlines.js";
import type { LeaseExpiryOptions } from "./expiry-options.js";
import type { LeaderTime } from "./leader-time.js";

/** A pass. Each step yields the work that it has done, as a number of leases. */
export type Scan = Generator<number>;

/** The store keeps the TTLs of keys in pages. Reordering one page counts as this many leases. */
const PAGE_LEASES = 64;

export class DeadlineScans {
  readonly #options: LeaseExpiryOptions;
  readonly #deadlines: Deadlines;

  constructor(options: LeaseExpiryOptions, deadlines: Deadlines) {
    this.#options = options;
    this.#deadlines = deadlines;
  }

  /**
   * Sets the deadlines of the leases from earlier terms.
   *
   * A TTL that has come from another Raft group may start in this group's future (`LeaderTime.startsInFuture`). The
   * pass adds such leases to `renewals`, because a logged renewal gives a lease a new start, on the lease clock. The
   * caller has already found those that are in `packed`.
   */
  *inherit(time: LeaderTime, ttlsStartingInFuture: Iterable<Granted>, renewals: Set<Int64>): Scan {
    for (const lease of this.#options.leases().table.objects.slice()) {
      if (this.#isLive(lease) && this.#deadlines.get(lease) === undefined) {
        const nowMs = this.#options.clock.now();
        const maxRemainingMs = this.#options.maxRemainingMs?.(lease) ?? Infinity;
        this.#deadlines.set(lease, Math.min(time.inheritedDeadlineOf(lease), nowMs + maxRemainingMs));
        if (time.startsInFuture(lease)) renewals.add(lease.id);
      }
      yield 1;
    }

    for (const { id } of ttlsStartingInFuture) {
      renewals.add(id);
      yield 1;
    }
    yield* this.#reorderTtls();
  }

  /** Moves deadlines earlier by the downtime that `time` has just counted. */
  *applyDowntime(time: LeaderTime): Scan {
    for (const lease of this.#options.leases().table.objects.slice()) {
      const deadline = time.shortenedDeadlineOf(lease);
      if (this.#isLive(lease) && deadline < (this.#deadlines.get(lease) ?? Infinity)) {
        this.#deadlines.set(lease, deadline);
      }
      yield 1;
    }
    yield* this.#reorderTtls();
  }

  /**
   * Lets the store sort its TTLs again. Each TTL's downtime follows from the wall-clock time of its own write, so some
   * may have lost more time than others.
   */
  *#reorderTtls(): Scan {
    for (const _ of this.#options.leases().packed.reorder()) yield PAGE_LEASES;
  }

  /**
   * Whether a lease still exists (its `tableIndex` in the lease table is not -1), and its expiry has not been proposed.
   */
  #isLive({ id, tableIndex }: Granted): boolean {
    return tableIndex >= 0 && !this.#deadlines.ending.has(id);
  }
}
