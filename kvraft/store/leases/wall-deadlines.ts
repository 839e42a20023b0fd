// The wall-clock deadlines of keys with a TTL.
//
// A key's deadline is its end on the replicated TTL clock (ttl-clock.ts) plus an offset: how far the wall clock was
// ahead of the TTL clock at its write. That offset rarely changes, so it is run-length encoded: consecutive writes with
// about the same offset form a cohort. A key therefore needs no memory for its deadline, and counting downtime costs
// the same for any number of keys. The cohorts travel at the end of a snapshot's header.
//
// For example, key A is put at 100 s on the TTL clock, at 12:00:00. The wall clocks are then set back an hour, and key
// B is put at 110 s, at 11:00:10. Its offset differs, so it begins a new cohort. The cluster stops, and starts at
// 12:00:40 with corrected clocks. The downtime is 30 s by A's offset, and an hour more by B's. The TTL clock gains the
// 30 s that both have in common. The hour becomes the `extraMs` of B's cohort, so it does not shorten A's TTL.
//
// A leader counts downtime by asking a majority for their wall clocks. The result is a `ConfirmedTime`, which has two
// parts. The first is a lower bound of the present offset. The second is a time on the TTL clock: the downtime counts
// only for the TTLs that started by then.
//
// A deadline can be late by `TOLERANCE_MS` plus a round trip. It can be later if the wall clocks jump so often that
// there would be more than `MAX_COHORTS`.
//
// An upgrade from cluster version 3 derives the deadlines from the leader's last reading of the clocks.

import { bisect } from "../../../runtime/index.js";
import type { ConfirmedTime } from "../../stamps.js";

/** The offsets within a cohort differ by at most this. All its keys get the highest, so no deadline is early. */
const TOLERANCE_MS = 100;
/** Beyond this number, the two most similar neighbours are merged, which can only postpone a deadline. */
export const MAX_COHORTS = 1024;

interface Cohort {
  /** The first and the last start of its TTLs, and their last end, on the TTL clock. */
  fromMs: number;
  toMs: number;
  endMs: number;
  /** The range of its offsets. Both are Infinity while the wall-clock time of its writes is unknown. */
  minOffsetMs: number;
  maxOffsetMs: number;
  /** The downtime that has counted for this cohort, but that the TTL clock does not include. */
  extraMs: number;
}

/** A cohort in a snapshot. */
export type CohortRow = readonly [
  fromMs: number,
  toMs: number,
  endMs: number,
  minOffsetMs: number,
  maxOffsetMs: number,
  extraMs: number,
];

export class WallDeadlines {
  /** The cohorts are sorted by their starts, and do not overlap. */
  #cohorts: Cohort[];

  constructor(rows: readonly CohortRow[]) {
    this.#cohorts = rows.map(([fromMs, toMs, endMs, minOffsetMs, maxOffsetMs, extraMs]) => {
      return { fromMs, toMs, endMs, minOffsetMs, maxOffsetMs, extraMs };
    });
  }

  rows(): CohortRow[] {
    return this.#cohorts.map(({ fromMs, toMs, endMs, minOffsetMs, maxOffsetMs, extraMs }) => {
      return [fromMs, toMs, endMs, minOffsetMs, maxOffsetMs, extraMs];
    });
  }

  /** Records the deadline of a TTL that starts at `startMs` on the TTL clock. */
  add(startMs: number, ttlMs: number, offsetMs: number): void {
    const endMs = startMs + ttlMs;
    const added = { fromMs: startMs, toMs: startMs, endMs, minOffsetMs: offsetMs, maxOffsetMs: offsetMs, extraMs: 0 };
    // Under backpressure, writes can reach the log out of the order of their stamps.
    const index = this.#indexAt(startMs);
    const cohort = this.#cohorts[index];

    // The TTL joins the cohort if their offsets are close, unless the cohort has extra downtime, which the new TTL has
    // not been through. If it starts within the cohort's range, it must join anyway, because cohorts may not overlap.
    const fitsCohort = cohort?.extraMs === 0 && spreadOf(cohort, added) <= TOLERANCE_MS;
    if (cohort !== undefined && (fitsCohort || startMs <= cohort.toMs)) return merge(cohort, added);

    this.#cohorts.splice(index + 1, 0, added);
    if (this.#cohorts.length > MAX_COHORTS) this.#shrink(startMs);
  }

  /**
   * Returns the downtime that counts for a TTL in addition to the TTL clock. With `confirmed`, the result is what it
   * would be after `confirm(confirmed)`.
   */
  extraMs(startMs: number, confirmed?: ConfirmedTime): number {
    const cohort = this.#cohorts[this.#indexAt(startMs)];
    return cohort === undefined || startMs > cohort.toMs ? 0 : extraOf(cohort, confirmed);
  }

  hasExtra(confirmed?: ConfirmedTime): boolean {
    return this.#cohorts.some((cohort) => extraOf(cohort, confirmed) > 0);
  }

  /**
   * Returns the smallest downtime that any running TTL has yet to count. `clockMs` is the TTL clock's last reading, and
   * `earliestMs` a lower bound of the present wall-clock time.
   */
  commonDowntimeMs(clockMs: number, earliestMs: number): number {
    // Without downtime, a cohort would expect the wall clock to show `clockMs` plus its extra and its offset.
    const downtimes = this.#cohorts
      .filter((cohort) => !hasEnded(cohort, clockMs))
      .map(({ maxOffsetMs, extraMs }) => earliestMs - (clockMs + extraMs + maxOffsetMs));
    return downtimes.length === 0 ? 0 : Math.max(0, Math.min(...downtimes));
  }

  /** Counts downtime permanently, so that a later start with a clock that is behind does not give it back. */
  confirm(confirmed: ConfirmedTime): void {
    for (const cohort of this.#cohorts) cohort.extraMs = extraOf(cohort, confirmed);
  }

  /**
   * Makes all deadlines unknown. This is for a leader that is configured to ignore downtime: without the old deadlines,
   * no later leader can count that downtime either.
   */
  forget(): void {
    for (const cohort of this.#cohorts) setOffset(cohort, Infinity);
  }

  /**
   * Derives unknown deadlines from the present offset, and drops the cohorts that have ended by the TTL clock alone.
   */
  refresh(clockMs: number, offsetMs: number): void {
    this.#cohorts = this.#cohorts.filter(({ endMs }) => endMs > clockMs);
    for (const cohort of this.#cohorts) {
      // A cohort's extra is the present offset minus its own (`extraOf`), so this choice preserves the extra.
      if (cohort.maxOffsetMs === Infinity) setOffset(cohort, offsetMs - cohort.extraMs);
    }
  }

  /** Returns the index of the last cohort that begins at or before `startMs`, or -1. */
  #indexAt(startMs: number): number {
    return bisect(0, this.#cohorts.length, (at) => (this.#cohorts[at] as Cohort).fromMs > startMs) - 1;
  }

  /** Removes one cohort: the oldest that has ended, or else the one that is most like its predecessor. */
  #shrink(clockMs: number): void {
    const cohorts = this.#cohorts;
    const ended = cohorts.findIndex((cohort) => hasEnded(cohort, clockMs));
    if (ended >= 0) {
      cohorts.splice(ended, 1);
      return;
    }

    const spreads = cohorts.slice(1).map((next, i) => spreadOf(cohorts[i] as Cohort, next));
    const index = spreads.indexOf(Math.min(...spreads));
    const [removed] = cohorts.splice(index + 1, 1);
    merge(cohorts[index] as Cohort, removed as Cohort);
  }
}

function setOffset(cohort: Cohort, offsetMs: number): void {
  cohort.minOffsetMs = offsetMs;
  cohort.maxOffsetMs = offsetMs;
}

function hasEnded({ endMs, extraMs }: Cohort, clockMs: number): boolean {
  return endMs <= clockMs + extraMs;
}

/**
 * Returns a cohort's extra downtime. The offset grows only if the wall clock runs while the TTL clock stands still. So
 * the extra is the confirmed present offset minus the offset at the cohort's writes. It never shrinks.
 */
function extraOf(cohort: Cohort, confirmed: ConfirmedTime | undefined): number {
  if (confirmed === undefined) return cohort.extraMs;
  const [presentOffsetMs, upToMs] = confirmed;
  if (cohort.toMs > upToMs) return cohort.extraMs;
  return Math.max(cohort.extraMs, presentOffsetMs - cohort.maxOffsetMs);
}

/** Returns how far the offsets of two cohorts lie apart. Two unknown offsets count as equal. */
function spreadOf(a: Cohort, b: Cohort): number {
  const lowest = Math.min(a.minOffsetMs, b.minOffsetMs);
  return lowest === Infinity ? 0 : Math.max(a.maxOffsetMs, b.maxOffsetMs) - lowest;
}

function merge(cohort: Cohort, later: Cohort): void {
  cohort.toMs = Math.max(cohort.toMs, later.toMs);
  cohort.endMs = Math.max(cohort.endMs, later.endMs);
  cohort.minOffsetMs = Math.min(cohort.minOffsetMs, later.minOffsetMs);
  cohort.maxOffsetMs = Math.max(cohort.maxOffsetMs, later.maxOffsetMs);
  cohort.extraMs = Math.min(cohort.extraMs, later.extraMs);
}
