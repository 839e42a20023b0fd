// The lease clock, which lets a lease's remaining time survive a change of leader.
//
// A leader times leases by its own clock, which its successor cannot read. So it writes a *checkpoint* to the log now
// and then, with the time for which the cluster has had a leader. That time is the *lease clock*. A new leader gives
// each lease what remains of its TTL by that clock.
//
// A checkpoint must cost the same for any number of leases. So leases join *epochs* (epoch.ts), and a checkpoint moves
// only the epochs:
//
//     fresh     -- any checkpoint -------------------> closing -- the next checkpoint --> started
//     renewing  -- a new leader's first checkpoint --> closing
//
// - A lease without keep-alives joins the fresh epoch. It starts only at the second checkpoint, because the first may
//   have been proposed before the grant. So no lease is charged for time before it existed.
// - A lease with keep-alives joins the renewing epoch, which does not start while this leader leads. So keep-alives
//   need not be logged, except for the first under each leader, which moves the lease into that leader's renewing
//   epoch.
//
// For example, a lock has a TTL of 10 s, and its holder dies with the leader. The next leader's first checkpoint closes
// the lock's epoch, and its second starts that epoch at 61 s. If this leader's last checkpoint says 65 s, a third
// leader gives the lock 6 s.

import { Pending, type Epoch } from "./epoch.js";

/** The clock's time, and the term of the leader that advanced it last. */
export interface ClockReading {
  clockMs: number;
  term: number;
}

export class LeaseClock {
  readonly #reading: ClockReading;
  #fresh: Epoch = { startMs: Pending.fresh };
  #renewing: Epoch = { startMs: Pending.renewing };
  #closing: Epoch[] = [{ startMs: Pending.closing }];
  #renewingLeases = 0;
  #lastRestored: Epoch = this.#fresh;

  /** The reading belongs to the caller, because it is two published fields of `Leases`, which a restore also sets. */
  constructor(reading: ClockReading) {
    this.#reading = reading;
  }

  get fresh(): Epoch {
    return this.#fresh;
  }

  get renewing(): Epoch {
    return this.#renewing;
  }

  get renewingLeases(): number {
    return this.#renewingLeases;
  }

  /** Call this with 1 for each lease that is added to the store, and with -1 for each that is removed. */
  count(epoch: Epoch, change: number): void {
    if (epoch === this.#renewing) this.#renewingLeases += change;
  }

  /**
   * A checkpoint from an earlier term is "stale", and changes nothing. Raft never commits one. But the store can also
   * run on Paxos, which may commit an earlier leader's entry after those of a later leader.
   */
  checkpoint(term: number, clockMs: number): "applied" | "stale" {
    const reading = this.#reading;
    if (term < reading.term) return "stale";
    reading.clockMs = Math.max(reading.clockMs, clockMs);

    for (const epoch of this.#closing) epoch.startMs = reading.clockMs;

    this.#closing = [this.#fresh];
    this.#fresh = { startMs: Pending.fresh };

    const isNewLeader = term > reading.term;
    if (isNewLeader) {
      reading.term = term;
      this.#closing.push(this.#renewing);
      this.#renewing = { startMs: Pending.renewing };
      this.#renewingLeases = 0;
    }

    for (const epoch of this.#closing) epoch.startMs = Pending.closing;
    return "applied";
  }

  isRenewingIn(epoch: Epoch, term: number): boolean {
    return epoch === this.#renewing && this.#reading.term === term;
  }

  /**
   * Whether the epoch's leases would still have their full TTLs if the leader of `term` failed now. The answer allows
   * for one checkpoint that is still in flight.
   */
  keepsFullTtl(epoch: Epoch, term: number): boolean {
    // A closing epoch is safe only once this term has a checkpoint. Until then, Paxos may still commit an earlier
    // leader's checkpoint, which would start the epoch's TTLs too early.
    return epoch === this.#renewing || (epoch.startMs === Pending.closing && this.#reading.term === term);
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------

  /**
   * Returns a function that gives each epoch's `startMs` as it is now. A snapshot is encoded later, and by then a
   * checkpoint may have moved the pending epochs. A started epoch never changes.
   */
  captureStarts(): (epoch: Epoch) => number {
    const starts = new Map(this.#pendingEpochs().map((epoch) => [epoch, epoch.startMs]));
    return (epoch) => starts.get(epoch) ?? epoch.startMs;
  }

  /**
   * Returns the epoch for a lease from a snapshot. A pending one must be this clock's own object, or no checkpoint
   * would start it. A started one is shared with the previous lease if it can be, which saves memory.
   */
  restoreEpoch(startMs: number): Epoch {
    const known = [this.#lastRestored, ...this.#pendingEpochs()];
    this.#lastRestored = known.find((epoch) => epoch.startMs === startMs) ?? { startMs };
    return this.#lastRestored;
  }

  #pendingEpochs(): Epoch[] {
    return [this.#fresh, this.#renewing, ...this.#closing];
  }
}
