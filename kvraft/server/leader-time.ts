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
// From cluster version 4 on, a leader counts downtime again after a suspend of its machine, and when wall clocks that
// were behind at its start have been corrected. At any other time, setting a wall clock changes no TTL.
//
// If most wall clocks are behind after downtime, no key is lost. The downtime still counts later: when the clocks are
// corrected, if they were over a second behind and the leader is the same, and otherwise with the next downtime. If
// they are ahead after downtime, keys lose that much time. If they are behind at a write, its deadline is too early, so
// the first downtime after the correction can end the key. If they are ahead at a write, that key counts less downtime.
// A correction of the followers' clocks can take a minute to reach new deadlines.

import type { WallClocks } from "../../service/internal.js";
import type { ConfirmedTime, Stamp } from "../stamps.js";
import type { Granted, Leases } from "../store/leases/leases.js";
import { ttlStartOf } from "../store/leases/ttl-clock.js";

/** The wall clocks are behind if they show this much less than the last stamp. */
const BEHIND_MS = 1000;

export class LeaderTime {
  /** The moment at which this leader had applied all entries of earlier terms, on its monotonic clock. */
  readonly startedAt: number;
  /** When this leader last counted downtime, on its monotonic clock. */
  countedAt: number;
  /**
   * The result of that count, or undefined if the wall clocks gave none. It is a pair. The first number is the
   * wall-clock time minus the TTL clock. The downtime applies only to the TTLs that had started by the second number.
   */
  confirmed: ConfirmedTime | undefined;
  readonly #leases: Leases;
  readonly #wallClocks: WallClocks | undefined;
  /** The lease clock and the TTL clock at `startedAt`. */
  readonly #leaseClockMs: number;
  #ttlClockMs: number;
  /** The wall-clock time of the previous leader's last stamp, as long as the wall clocks are behind it. */
  #awaitedWallMs: number | undefined;

  /** `earliestMs` is a time that a majority's wall clocks have reached at `startedAt`, or 0 if that is unknown. */
  constructor(leases: Leases, wallClocks: WallClocks | undefined, startedAt: number, earliestMs: number) {
    const { ttlClock } = leases;
    this.#leases = leases;
    this.#wallClocks = wallClocks;
    this.startedAt = this.countedAt = startedAt;
    this.#leaseClockMs = leases.clockMs;
    this.#ttlClockMs = ttlClock.readAt(earliestMs);
    this.#confirm(earliestMs === 0 ? undefined : [earliestMs - this.#ttlClockMs, this.#ttlClockMs]);
    if (earliestMs > 0 && earliestMs < ttlClock.wallMs - BEHIND_MS) this.#awaitedWallMs = ttlClock.wallMs;
  }

  #confirm(confirmed: ConfirmedTime | undefined): void {
    this.confirmed = this.#leases.ttls.confirmed = confirmed;
  }

  /** The TTL clock at `startedAt`. */
  get firstTtlClockMs(): number {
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
    return this.startedAt + this.#leases.remainingMs(lease, this.#leaseClockMs, this.#ttlClockMs, this.confirmed);
  }

  /**
   * Returns when a key's TTL ends on the monotonic clock, or Infinity if the counted downtime does not concern the
   * lease.
   */
  countedDeadlineOf({ epoch, ttlMs }: Granted): number {
    const startMs = ttlStartOf(epoch);
    if (startMs === undefined || this.confirmed === undefined) return Infinity;
    const [, upToMs] = this.confirmed;
    const extraMs = startMs > upToMs ? 0 : this.#leases.ttlClock.extraMs(startMs, this.confirmed);
    return extraMs === 0 ? Infinity : this.startedAt + (startMs - this.#ttlClockMs) + ttlMs - extraMs;
  }

  /**
   * Whether a TTL from an earlier term seems to start in the future. That happens if its shard has passed through a
   * group below cluster version 3, which does not keep the TTL clock.
   */
  hasLostClock({ epoch }: Granted): boolean {
    return (ttlStartOf(epoch) ?? 0) > this.#ttlClockMs;
  }

  /** Whether the wall clocks were behind at `startedAt`, and have been corrected since the last count. */
  isCorrected(nowMs: number): boolean {
    if (this.#awaitedWallMs === undefined || this.#wallClocks === undefined) return false;
    this.#wallClocks.refresh();
    return this.#wallClocks.earliestMs() >= this.#awaitedWallMs + (nowMs - this.startedAt);
  }

  /**
   * Counts downtime again. Poll the wall clocks first. A suspend shortens all TTLs. A correction shortens only those of
   * earlier terms, because this leader has written the others under the wrong clock.
   */
  recount(nowMs: number, wasSuspended: boolean): void {
    if (this.isCorrected(nowMs)) this.#awaitedWallMs = undefined;
    const earliestMs = this.#wallClocks?.earliestMs() ?? 0;
    const upToMs = wasSuspended ? this.#ttlClockAt(nowMs) : this.#ttlClockMs;
    // The writes before and after a suspend must not share a reading.
    if (wasSuspended) this.#ttlClockMs++;
    this.countedAt = nowMs;
    if (earliestMs > 0) this.#confirm([earliestMs - this.#ttlClockAt(nowMs), upToMs]);
  }
}
