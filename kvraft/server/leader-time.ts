// Converts between one leader's monotonic clock and the store's two replicated clocks.
//
// The lease clock runs only while the cluster has a leader, so an outage expires no lock. The TTL clock also counts
// downtime, so a key expires on time despite an outage. The log holds readings of both, and a stamp is a reading of the
// TTL clock together with the wall-clock time. A new leader continues from the last readings. It adds the downtime to
// the TTL clock: the time since the last stamp, as far as a majority's wall clocks confirm it.
//
// For example, the log ends with a lease clock of 40 s, and a stamp of 100 s at 12:00:00. The next leader begins at
// 12:00:30, so its lease clock starts at 40 s and its TTL clock at 130 s. A key that was put at 90 s with a TTL of 60 s
// expires 20 s after `startedAt`.
//
// A leader counts downtime again after a suspend of its machine, and when wall clocks that
// were behind at its start have been corrected. At any other time, setting a wall clock changes no TTL.
//
// A leader never trusts its own wall clock alone. `wallClocks` polls the servers and gives two bounds: a majority's
// clocks show at least `earliestMs()`, and at most `latestMs()`. Stamps use the upper bound and a new leader the lower,
// so downtime is not overestimated. The end of this file says what happens if most wall clocks are wrong.

import type { WallClocks } from "../../service/internal.js";
import type { ConfirmedTime, Stamp } from "../stamps.js";
import type { Granted, Leases } from "../store/leases/leases.js";
import { ttlStartOf } from "../store/leases/epoch.js";

/** The wall clocks count as behind if they show this much less than the last stamp. */
const BEHIND_MS = 1000;

export class LeaderTime {
  /** The moment at which this leader had applied all entries of earlier terms, on its monotonic clock. */
  readonly startedAt: number;
  /** When this leader last counted downtime, on its monotonic clock. */
  downtimeCountedAt: number;
  /** How far the wall clocks were ahead of the TTL clock at that moment, or undefined if they were unknown. */
  wallOffset: ConfirmedTime | undefined;
  readonly #leases: Leases;
  readonly #wallClocks: WallClocks | undefined;
  /** The lease clock at `startedAt`. */
  readonly #leaseClockMs: number;
  /** The TTL clock's reading for `startedAt`. The clock shows this plus the time since then. */
  #ttlClockMs: number;
  /** The wall-clock time of the previous leader's last stamp, as long as the wall clocks are behind it. */
  #awaitedWallMs: number | undefined;

  /** `earliestMs` is a time that a majority's wall clocks have reached at `startedAt`, or 0 if that is unknown. */
  constructor(leases: Leases, wallClocks: WallClocks | undefined, startedAt: number, earliestMs: number) {
    const { ttlClock } = leases;
    this.#leases = leases;
    this.#wallClocks = wallClocks;
    this.startedAt = startedAt;
    this.downtimeCountedAt = startedAt;
    this.#leaseClockMs = leases.leaseClock.ms;
    this.#ttlClockMs = ttlClock.readingAfterDowntime(earliestMs);

    if (earliestMs === 0) {
      this.#setWallOffset(undefined);
    } else {
      // The downtime applies to all TTLs that have started so far.
      const wallAheadMs = earliestMs - this.#ttlClockMs;
      this.#setWallOffset([wallAheadMs, this.#ttlClockMs]);
    }

    const areClocksBehind = earliestMs > 0 && earliestMs < ttlClock.wallMs - BEHIND_MS;
    if (areClocksBehind) this.#awaitedWallMs = ttlClock.wallMs;
  }

  /** Records the result of counting downtime. The store's queue of TTLs needs it too, to compute when each ends. */
  #setWallOffset(wallOffset: ConfirmedTime | undefined): void {
    this.#leases.packed.confirmedDowntime = wallOffset;
    this.wallOffset = wallOffset;
  }

  /** The TTL clock's reading for `startedAt`. */
  get ttlClockAtStart(): number {
    return this.#ttlClockMs;
  }

  /** When the TTL clock showed 0, on the monotonic clock. */
  get ttlOrigin(): number {
    return this.startedAt - this.#ttlClockMs;
  }

  leaseClockAt(nowMs: number): number {
    return this.#leaseClockMs + Math.floor(nowMs - this.startedAt);
  }

  /** Reads the TTL clock, rounded up so that no TTL starts before its write. */
  #ttlClockAt(nowMs: number): number {
    return this.#ttlClockMs + Math.floor(nowMs - this.startedAt) + 1;
  }

  stamp(term: number, nowMs: number): Stamp {
    return [term, this.#ttlClockAt(nowMs), this.#wallClocks?.latestMs() ?? 0];
  }

  /** Returns when a lease of an earlier term expires, on the monotonic clock. */
  inheritedDeadlineOf(lease: Granted): number {
    return this.startedAt + this.#leases.remainingMs(lease, this.#leaseClockMs, this.#ttlClockMs, this.wallOffset);
  }

  /**
   * Returns a lease's deadline on the monotonic clock if it has *extra downtime*, and otherwise Infinity.
   *
   * The TTL clock advances only by the downtime that all TTLs have in common. A TTL may have lost more. For example,
   * after a suspend the keys that were written before it have lost that time, and later keys have not.
   */
  shortenedDeadlineOf({ epoch, ttlMs }: Granted): number {
    // `epoch` is the lease's encoded start. This is undefined for a lease that counts by the lease clock.
    const startMs = ttlStartOf(epoch);
    if (startMs === undefined || this.wallOffset === undefined) return Infinity;
    const [, upToMs] = this.wallOffset;
    if (startMs > upToMs) return Infinity;
    const extraDowntimeMs = this.#leases.ttlClock.extraMs(startMs, this.wallOffset);
    if (extraDowntimeMs === 0) return Infinity;

    const monotonicStart = this.startedAt + (startMs - this.#ttlClockMs);
    return monotonicStart + ttlMs - extraDowntimeMs;
  }

  /**
   * Whether an inherited TTL starts later than the TTL clock showed when this leader began. Such a start is from a
   * clock that has been lost, which stored data can have if its shard once moved through a group below cluster version
   * 3.
   */
  startsInFuture({ epoch }: Granted): boolean {
    return (ttlStartOf(epoch) ?? 0) > this.#ttlClockMs;
  }

  /** Whether the wall clocks were behind at `startedAt`, and have been corrected since the last count. */
  isCorrected(nowMs: number): boolean {
    if (this.#awaitedWallMs === undefined || this.#wallClocks === undefined) return false;
    this.#wallClocks.refresh();
    // A correct clock shows at least the time of that stamp, plus the time for which this leader has run.
    return this.#wallClocks.earliestMs() >= this.#awaitedWallMs + (nowMs - this.startedAt);
  }

  /**
   * Counts downtime again, after a suspend or a correction of the wall clocks. Poll the wall clocks first. A suspend
   * shortens all TTLs. A correction shortens only the TTLs of earlier terms. This leader has stamped its own with the
   * wrong wall-clock time, so for those the correction would only look like downtime.
   */
  recount(nowMs: number, wasSuspended: boolean): void {
    if (this.isCorrected(nowMs)) this.#awaitedWallMs = undefined;
    const earliestMs = this.#wallClocks?.earliestMs() ?? 0;

    // The downtime applies to the TTLs that started up to this reading.
    const upToMs = wasSuspended ? this.#ttlClockAt(nowMs) : this.#ttlClockMs;
    // From here on the clock is a millisecond ahead, so that the next write starts after `upToMs` and loses nothing.
    if (wasSuspended) this.#ttlClockMs++;

    this.downtimeCountedAt = nowMs;
    if (earliestMs > 0) this.#setWallOffset([earliestMs - this.#ttlClockAt(nowMs), upToMs]);
  }
}

// ---- if most wall clocks are wrong ----------------------------------------------------------------------------------
//
//     clocks are   when                effect
//     ahead        after downtime      Keys expire that much too early.
//     behind       after downtime      Keys expire late, because the downtime is counted only later.
//     ahead        at a key's write    The key may expire late, because less downtime counts for it.
//     behind       at a key's write    Once the clocks are corrected, the next downtime can expire the key early.
//
// In the second case, the downtime is counted when the clocks are corrected, if they were over a second behind and the
// leader is still the same. Otherwise it is counted with the next downtime.
//
// After the followers' clocks are corrected, it can take a minute until new deadlines reflect that.
