// One leader's readings of the lease clock and the TTL clock, and the downtime that it has counted.
//
// A leader counts downtime when its term begins. From cluster version 4 on it counts again after a suspend of its machine, and when
// wall clocks that were behind at the beginning have been corrected. At any other time, setting a wall clock changes no TTL.

import type { WallClocks } from "../../service/internal.js";
import type { ConfirmedTime, Stamp } from "../stamps.js";
import type { Granted, Leases } from "../store/leases.js";
import { ttlStartOf } from "../store/ttl-clock.js";

/** The wall clocks are behind if they show this much less than the last stamp. */
const BEHIND_MS = 1000;

export class LeaderTime {
  /** The moment at which this leader had applied all entries of earlier terms, on its monotonic clock. */
  readonly startedAt: number;
  /** The moment at which it last counted downtime, and the result, if the wall clocks gave one. */
  countedAt: number;
  confirmed: ConfirmedTime | undefined;
  readonly #leases: Leases;
  readonly #wallClocks: WallClocks | undefined;
  /** The lease clock and the TTL clock at `startedAt`. */
  readonly #leaseClockMs: number;
  #ttlClockMs: number;
  /** The wall-clock time of the previous leader's last stamp, as long as the wall clocks are behind it. */
  #awaitedWallMs: number | undefined;

  /** `earliestMs` is the confirmed wall-clock time at `startedAt`, or 0. */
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

  /** It rounds up, so that no TTL starts before its write. */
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

  /** Returns when a key's TTL ends on the monotonic clock, or Infinity if the counted downtime does not concern the lease. */
  countedDeadlineOf({ epoch, ttlMs }: Granted): number {
    const startMs = ttlStartOf(epoch);
    if (startMs === undefined || this.confirmed === undefined) return Infinity;
    const [, upToMs] = this.confirmed;
    const extraMs = startMs > upToMs ? 0 : this.#leases.ttlClock.extraMs(startMs, this.confirmed);
    return extraMs === 0 ? Infinity : this.startedAt + (startMs - this.#ttlClockMs) + ttlMs - extraMs;
  }

  /** Whether an inherited TTL starts in the future, because its shard has lost the TTL clock in a group below cluster version 3. */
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
   * Counts downtime again, right after a poll. A suspend concerns all keys. A correction concerns only those of earlier terms,
   * because this leader has written the others under the wrong clock.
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
