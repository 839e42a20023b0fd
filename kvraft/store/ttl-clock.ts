// The replicated clock of keys with a TTL. Unlike the lease clock (leases.ts), it also counts the time without a leader.
//
// A leader advances it by its monotonic clock, through the stamps on its checkpoints and on the writes that set a TTL. Each stamp
// also holds the wall-clock time, so the next leader can add what has passed since the last one. A TTL starts at the stamp of its
// own write, and so runs even if the cluster stops right after that write.

import type { Stamp } from "../stamps.js";
import type { Epoch } from "./granted.js";

/**
 * An epoch on this clock has the `startMs` `ORIGIN - start`, which lies below the values of `Pending`. Release 0.2.0, to which a
 * shard may move, takes that for a TTL that has not begun.
 */
const ORIGIN = -4;

/** Returns when an epoch began on the TTL clock, or undefined if it counts by the lease clock. */
export function ttlStartOf({ startMs }: Epoch): number | undefined {
  return startMs <= ORIGIN ? ORIGIN - startMs : undefined;
}

export class TtlClock {
  /** The last reading, and the wall-clock time of its stamp. Both are 0 before the first stamp. */
  ms = 0;
  wallMs = 0;
  /** The number of leases that count by this clock. */
  leases = 0;
  /** The epoch of the TTLs that the current command sets, or undefined if they count by the lease clock. */
  epoch: Epoch | undefined;
  /** The writes of one millisecond share their epoch. */
  #last: Epoch = { startMs: ORIGIN };

  /**
   * Takes the stamp of the current command. `term` is that of the last checkpoint. A stamp of another term is ignored: Paxos can
   * choose an earlier leader's entry after those of a later one, whose readings do not continue it.
   */
  advance(stamp: Stamp | undefined, term: number): void {
    this.epoch = undefined;
    if (stamp?.[0] !== term) return;
    const [, clockMs, wallMs] = stamp;
    if (this.#last.startMs !== ORIGIN - clockMs) this.#last = { startMs: ORIGIN - clockMs };
    this.epoch = this.#last;
    // Under backpressure, a checkpoint can overtake a write with an older stamp.
    if (clockMs >= this.ms) this.set(clockMs, wallMs);
  }

  set(ms: number, wallMs: number): void {
    this.ms = ms;
    this.wallMs = wallMs;
  }

  /** Returns the reading for a moment at which the wall clocks show at least `earliestMs`. It never goes back. */
  readAt(earliestMs: number): number {
    return this.wallMs === 0 ? this.ms : this.ms + Math.max(0, earliestMs - this.wallMs);
  }
}
