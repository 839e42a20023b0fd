// The replicated clock of keys with a TTL. Unlike the lease clock (lease-clock.ts), it also counts the time without a
// leader.
//
// A leader advances it by its monotonic clock, through the timestamps (*stamps*, kvraft/stamps.ts) on its checkpoint
// entries and on the writes that set a TTL. Each stamp also holds the wall-clock time, so the next leader can add what
// has passed since the last one. A TTL starts at the stamp of its own write, and so runs even if the cluster stops
// right after that write.
//
// For example, a put with a TTL of 60 s has the stamp (100 s, 12:00:00), so its key ends at 160 s. The cluster stops at
// once. The next leader begins at 12:00:45 and sets the clock to 145 s, which leaves the key 15 s.
//
// That can overestimate the downtime. If the last stamp came from a wall clock that was an hour behind, its correction
// looks like an hour of downtime, and would expire keys that were written while the clock was still right. So from
// cluster version 4 on, the downtime is computed for each TTL from the stamp of its own write (wall-deadlines.ts). This
// clock advances by the smallest of those downtimes. What a TTL has lost beyond that is its *extra* downtime.

import { MAX_TTL_MS } from "../../commands.js";
import type { ConfirmedTime, Stamp } from "../../stamps.js";
import { ttlEpochAt, type Epoch } from "./epoch.js";
import { WallDeadlines, type CohortRow } from "./wall-deadlines.js";

const StampAt = { term: 0, confirmed: 3 } as const;

/** The TTL clock in a snapshot's header. */
export type SavedTtlClock = readonly [ms: number, wallMs: number, deadlines?: readonly CohortRow[]];

export class TtlClock {
  /** The last reading, and the wall-clock time of its stamp. Both are 0 before the first stamp. */
  ms = 0;
  wallMs = 0;
  /** The number of leases that count by this clock. */
  leaseCount = 0;

  // The store calls `advance` at the start of each command. That resets `commandEpoch`. A valid stamp sets both fields.
  /** The epoch of the TTLs that the current command sets, or undefined if they count by the lease clock. */
  commandEpoch: Epoch | undefined;
  /** The wall-clock time minus the TTL clock in the last valid stamp, or Infinity if that is unknown. */
  #offsetMs = Infinity;

  /** Undefined until the first stamp of cluster version 4. */
  #deadlines: WallDeadlines | undefined;

  /**
   * Advances the clock to the stamp of the current command, and sets `commandEpoch`. `term` is that of the last
   * checkpoint.
   *
   * If the command has no stamp, or one of another term, the clock stays and `commandEpoch` becomes undefined. Another
   * term can occur on Paxos, which may commit an earlier leader's entry after those of a later leader.
   */
  advance(stamp: Stamp | undefined, term: number, hasDeadlines: boolean): void {
    this.commandEpoch = undefined;
    if (stamp?.[StampAt.term] !== term) return;

    const [, clockMs, wallMs] = stamp;
    if (hasDeadlines) this.#deadlines ??= this.#deriveDeadlines();
    this.#offsetMs = offsetOf(clockMs, wallMs);
    this.commandEpoch = ttlEpochAt(clockMs);

    // The clock never goes back. Under backpressure, a checkpoint can overtake a write with an older stamp.
    if (clockMs < this.ms) return;
    this.ms = clockMs;
    this.wallMs = wallMs;
  }

  /** Gives the TTLs of cluster version 3 the deadlines that follow from the last stamp. */
  #deriveDeadlines(): WallDeadlines {
    if (this.ms === 0) return new WallDeadlines([]);

    // One cohort covers all TTLs that have started so far, with the offset of the last stamp.
    const fromMs = 0;
    const endMs = this.ms + MAX_TTL_MS;
    const offsetMs = offsetOf(this.ms, this.wallMs);
    const extraMs = 0;
    return new WallDeadlines([[fromMs, this.ms, endMs, offsetMs, offsetMs, extraMs]]);
  }

  /** Updates the deadlines by the stamp of a checkpoint, after `advance` has taken it. */
  checkpoint(stamp: Stamp | undefined): void {
    // Without an epoch, `advance` has ignored the stamp.
    if (stamp === undefined || this.commandEpoch === undefined) return;

    // `confirmed` is what the leader has just learned from the servers' wall clocks, if anything.
    const confirmed = stamp[StampAt.confirmed];
    const leaderIgnoresDowntime = confirmed === null;
    if (leaderIgnoresDowntime) {
      this.#deadlines?.forget();
    } else if (confirmed !== undefined) {
      this.#deadlines?.confirm(confirmed);
    }
    this.#deadlines?.refresh(this.ms, this.#offsetMs);
  }

  /** Records the deadline of a TTL that the current command sets, and returns its epoch. */
  start(ttlMs: number): Epoch | undefined {
    if (this.commandEpoch !== undefined) this.#deadlines?.add(this.commandEpoch.startMs, ttlMs, this.#offsetMs);
    return this.commandEpoch;
  }

  /**
   * Returns the extra downtime of a TTL that started at `startMs`. `confirmed` is what the leader has learned from the
   * servers' wall clocks (stamps.ts), but may not have logged yet.
   */
  extraMs(startMs: number, confirmed?: ConfirmedTime): number {
    return this.#deadlinesFor(confirmed)?.extraMs(startMs, confirmed) ?? 0;
  }

  /** Whether `extraMs` is above 0 for any start. */
  hasExtra(confirmed?: ConfirmedTime): boolean {
    return this.#deadlinesFor(confirmed)?.hasExtra(confirmed) === true;
  }

  /**
   * Returns the deadlines from which `extraMs` is computed, or undefined if no TTL can have extra downtime.
   */
  #deadlinesFor(confirmed: ConfirmedTime | undefined): WallDeadlines | undefined {
    if (this.#deadlines !== undefined || confirmed === undefined) return this.#deadlines;

    // The clock has had no stamp of cluster version 4 yet, so all TTLs form one cohort, which reaches up to `this.ms`.
    // Confirmed downtime applies only to the TTLs that started by a certain time, and must cover the whole cohort.
    const [, appliesUpToMs] = confirmed;
    return this.ms > appliesUpToMs ? undefined : this.#deriveDeadlines();
  }

  save(): SavedTtlClock {
    return this.#deadlines === undefined ? [this.ms, this.wallMs] : [this.ms, this.wallMs, this.#deadlines.rows()];
  }

  set(ms: number, wallMs: number, deadlines?: readonly CohortRow[]): void {
    this.ms = ms;
    this.wallMs = wallMs;
    this.#deadlines = deadlines && new WallDeadlines(deadlines);
  }

  /**
   * Returns the reading at which a new leader resumes the clock: the last reading plus the downtime since then.
   * `minWallMs` is a lower bound of the present wall-clock time. If it is 0, for unknown, no downtime is added.
   */
  readingAfterDowntime(minWallMs: number): number {
    if (minWallMs === 0) return this.ms;
    const deadlines = this.#deadlines ?? this.#deriveDeadlines();
    return this.ms + deadlines.commonDowntimeMs(this.ms, minWallMs);
  }
}

/** Returns how far the wall clock was ahead of the TTL clock at a stamp, or Infinity if the leader did not know. */
function offsetOf(clockMs: number, wallMs: number): number {
  return wallMs === 0 ? Infinity : wallMs - clockMs;
}
