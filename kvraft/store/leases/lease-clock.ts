// The lease clock, which lets a lease's remaining time survive a change of leader.
//
// A leader times leases by its own clock, which its successor cannot read. So it writes a *checkpoint* to the log now
// and then, with the time for which the cluster has had a leader. That time is the *lease clock*. A new leader gives
// each lease what remains of its TTL by that clock.
//
// A checkpoint must cost the same for any number of leases. So leases join *epochs* (epoch.ts), and a checkpoint moves
// only the epochs:
//
//     fresh     -- any checkpoint -------------------> closing -- the next checkpoint --> onLeaseClock (started)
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

import type { Epoch } from "./epoch.js";

export class LeaseClock {
  /** The clock's time at the last checkpoint. */
  ms = 0;
  /** The term of the leader that wrote that checkpoint. */
  term = 0;
  fresh: Epoch = { state: "fresh", startMs: 0 };
  renewing: Epoch = { state: "renewing", startMs: 0 };
  /** The number of leases in `renewing`. */
  renewingCount = 0;
  #closing: Epoch[] = [{ state: "closing", startMs: 0 }];
  #lastRestored = this.fresh;

  /**
   * A checkpoint from an earlier term is "stale", and changes nothing. Raft never commits one. But the store can also
   * run on Paxos, which may commit an earlier leader's entry after those of a later leader.
   */
  checkpoint(term: number, ms: number): "applied" | "stale" {
    if (term < this.term) return "stale";
    this.ms = Math.max(this.ms, ms);

    for (const epoch of this.#closing) {
      epoch.state = "onLeaseClock";
      epoch.startMs = this.ms;
    }

    this.#closing = [this.fresh];
    this.fresh = { state: "fresh", startMs: 0 };

    const isNewLeader = term > this.term;
    if (isNewLeader) {
      this.term = term;
      this.#closing.push(this.renewing);
      this.renewing = { state: "renewing", startMs: 0 };
      this.renewingCount = 0;
    }

    for (const epoch of this.#closing) epoch.state = "closing";
    return "applied";
  }

  /** Whether the leader of `term` may serve a keep-alive in this epoch without an entry in the log. */
  isRenewing(epoch: Epoch, term: number): boolean {
    return epoch === this.renewing && this.term === term;
  }

  /**
   * Whether the epoch's leases would still have their full TTLs if the leader of `term` failed now. That leader may
   * then confirm a keep-alive before it is in the log. The answer allows for one checkpoint that is still in flight.
   */
  keepsFullTtl(epoch: Epoch, term: number): boolean {
    // A closing epoch is safe only once this term has a checkpoint. Until then, Paxos may still commit an earlier
    // leader's checkpoint, which would start the epoch's TTLs too early.
    return epoch === this.renewing || (epoch.state === "closing" && this.term === term);
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------

  /**
   * Returns a function that gives each epoch as it is now. A snapshot is encoded later, and by then a checkpoint may
   * have moved the epochs that have not started. A started epoch never changes.
   */
  captureEpochs(): (epoch: Epoch) => Epoch {
    const copies = new Map(this.#notStarted().map((epoch) => [epoch, { ...epoch }]));
    return (epoch) => copies.get(epoch) ?? epoch;
  }

  /**
   * Returns the epoch that a lease from a snapshot joins. One that has not started must be this clock's own object, or
   * no checkpoint would start it. A started one is shared with the previous lease if it can be, which saves memory.
   */
  restoreEpoch(stored: Epoch): Epoch {
    const isSame = ({ state, startMs }: Epoch): boolean => state === stored.state && startMs === stored.startMs;
    this.#lastRestored = [this.#lastRestored, ...this.#notStarted()].find(isSame) ?? stored;
    return this.#lastRestored;
  }

  #notStarted(): Epoch[] {
    return [this.fresh, this.renewing, ...this.#closing];
  }
}
