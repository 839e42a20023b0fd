// Finds out when a periodic job (`Clerk.every`) was really created, if its creator's clock was behind.
//
// Suppose that a machine whose clock is a day behind creates an hourly job. To every other process, the job seems to
// have missed 24 runs. The stored progress cannot tell that from an outage of a day. So the creator remembers the
// job's *origin*, and the processes pass it on in their clock polls (poll.ts). It yields two results:
//
//   corrected time  The moment of the creation, by a clock that has been compared with other processes. The job skips
//                   the periods before it (planner.ts).
//   estimate        The same moment by the creator's own wall clock, after that clock has jumped forward. It is stored
//                   as the progress's `createdMs`, in case the creator exits before it meets another process.
//
// An unreported suspend looks the same as a clock that was behind, and then the periods were really missed. So a
// CLOCK_SKEW error lists the skipped periods, and an operator can run them by hand.
//
// The wrong clock stays undetected, and those periods do run, in two cases:
//
// - The creator stays the job's only process, unless its clock is corrected by a long time soon after the boot.
// - The creator exits before it has compared clocks with another process, and before it has noticed that its own clock
//   was corrected. It checks its clock every ten seconds.

import type { Runtime } from "../../../runtime/index.js";
import { TOLERANCE_MS, type JobClock } from "./clock.js";

/** The moment at which a job was first scheduled. */
export interface Origin {
  /** The moment on this process's monotonic clock. */
  readonly at: number;
  /** The time of day that the job's creator believed it to be. */
  readonly timeMs: number;
}

export class JobCreation {
  readonly #runtime: Runtime;
  readonly #clock: JobClock;
  #origin: Origin | undefined;
  #isCorrectionAccepted = false;

  constructor(runtime: Runtime, clock: JobClock) {
    this.#runtime = runtime;
    this.#clock = clock;
  }

  /** The job's origin, if this process has created the job or has heard of the origin in a poll. */
  get origin(): Origin | undefined {
    return this.#origin;
  }

  /** Records the present as the moment at which the job chose its first period. */
  markOrigin(): void {
    this.#origin = { at: this.#runtime.clock.now(), timeMs: Math.round(this.#clock.now()) };
  }

  /** Merges another process's record of when the job began. */
  learnOrigin(origin: Origin): void {
    const known = this.#origin;
    const isSameStart = origin.timeMs === known?.timeMs;
    if (isSameStart) return;

    // A job starts again if its progress is deleted, so the later start wins. The times of day cannot decide that,
    // because they may come from wrong clocks.
    if (known === undefined || origin.at > known.at) this.#origin = origin;
  }

  /**
   * Called after the monotonic clock has stood still for `sleptMs`. Moves the origin back by that time, or the job
   * would seem to have begun after the periods that it has missed.
   */
  onSuspend(sleptMs: number): void {
    if (this.#origin !== undefined) this.#origin = { ...this.#origin, at: this.#origin.at - sleptMs };
  }

  /**
   * Lets the correction of the clock after a boot (clock.ts) count like a comparison with other processes. Returns
   * whether that is news.
   */
  acceptCorrection(): boolean {
    const isNews = !this.#isCorrectionAccepted;
    this.#isCorrectionAccepted = true;
    return isNews;
  }

  /** Returns the corrected time of the job's creation, or undefined if nothing shows that the creator was behind. */
  correctedMs(storedEstimateMs: number | undefined): number | undefined {
    const clock = this.#clock;
    if (this.#origin === undefined) {
      // Only the stored estimate is left. It counts if a confirmed clock shows that it does not lie in the future.
      const isPlausible = clock.isConfirmed && storedEstimateMs !== undefined && storedEstimateMs <= clock.now();
      return isPlausible ? storedEstimateMs : undefined;
    }

    // A process that has never compared clocks cannot rule out an unreported suspend, and runs the missed periods.
    if (!clock.hasPolled && !this.#isCorrectionAccepted) return undefined;

    const byPresentClockMs = this.#origin.at + clock.offset;
    const wasCreatorBehind = byPresentClockMs > this.#origin.timeMs + TOLERANCE_MS;
    return wasCreatorBehind ? byPresentClockMs : undefined;
  }

  /**
   * Returns the estimate of the job's creation, or undefined unless the wall clock has jumped forward since then, and
   * that jump is on probation or was a correction.
   */
  estimateMs(): number | undefined {
    const { wall, filtered } = this.#clock.reading;
    if (this.#origin === undefined) return undefined;
    const { at, timeMs } = this.#origin;
    const offsetBeforeJump = this.#clock.corrections > 0 ? timeMs - at : filtered;
    return wall - offsetBeforeJump > TOLERANCE_MS ? Math.round(at + wall) : undefined;
  }
}
