// Finds out when a periodic job (`Clerk.every`) was really created, if its creator's clock was behind.
//
// Suppose that a machine whose clock is a day behind creates an hourly job. To every other process, the job seems to
// have missed 24 runs. The stored progress cannot tell that from an outage of a day. So the creator remembers the
// job's *origin* on its monotonic clock, and the processes pass it on in their clock polls (poll.ts). If the job's time
// later moves forward, the origin moves with it, and the job skips the periods before it (planner.ts).

import { Internal, type Runtime } from "../../../runtime/index.js";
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

  constructor(runtime: Runtime, clock: JobClock) {
    this.#runtime = runtime;
    this.#clock = clock;
  }

  /** The job's origin, if this process has created the job or has heard of the origin in a poll. */
  get origin(): Origin | undefined {
    return this.#origin;
  }

  /**
   * Takes the origin from the stored progress, if the job was created since this machine has booted. The creator then
   * had the same wall clock, as far as this process can tell. Only the real runtime knows the time of the boot.
   */
  recallOrigin(timeMs: number): void {
    const ageMs = this.#clock.now() - timeMs;
    const uptimeMs = this.#runtime[Internal.uptimeMs]?.() ?? 0;
    if (ageMs >= 0 && ageMs <= uptimeMs) this.#origin ??= { at: this.#runtime.clock.now() - ageMs, timeMs };
  }

  /** Records that the job is created at `timeMs` on the job's clock. */
  markOrigin(timeMs: number): void {
    this.#origin = { at: timeMs - this.#clock.offset, timeMs };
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
   * Returns the moment of the creation on the clock with this offset, or -Infinity unless the creator was behind it.
   */
  correctedMs(offset: number): number {
    if (this.#origin === undefined) return -Infinity;
    const correctedMs = Math.round(this.#origin.at + offset);
    return correctedMs > this.#origin.timeMs + TOLERANCE_MS ? correctedMs : -Infinity;
  }
}
