// Finds out when a periodic job (`Clerk.every`) was really created, if its creator's clock was behind.
//
// Suppose that a machine whose clock is a day behind creates an hourly job. To every other process, the job seems to
// have missed 24 runs. The stored progress cannot tell that from an outage of a day. So the creator remembers the
// job's *origin* on its monotonic clock, and the processes pass it on in their polls (poll.ts). If the job's time later
// moves forward, the origin moves with it, and the job skips the periods before it (planner.ts).

import { TOLERANCE_MS } from "./clock.js";

/** The moment at which a job was first scheduled. */
export interface Origin {
  /** The moment by `JobClock.elapsed`. */
  readonly at: number;
  /** The time of day that the job's creator believed it to be. */
  readonly timeMs: number;
}

export class JobCreation {
  /** The job's origin, if this machine has created the job, or this process has heard of the origin in a poll. */
  origin: Origin | undefined;

  /** Merges another process's record of when the job began. */
  learnOrigin(origin: Origin): void {
    const known = this.origin;
    const isSameStart = origin.timeMs === known?.timeMs;
    if (isSameStart) return;

    // A job starts again if its progress is deleted, so the later start wins. The times of day cannot decide that,
    // because they may come from wrong clocks.
    if (known === undefined || origin.at > known.at) this.origin = origin;
  }

  /**
   * Returns the moment of the creation on the clock with this offset, or -Infinity unless the creator was behind it.
   */
  correctedMs(offset: number): number {
    if (this.origin === undefined) return -Infinity;
    const correctedMs = Math.round(this.origin.at + offset);
    return correctedMs > this.origin.timeMs + TOLERANCE_MS ? correctedMs : -Infinity;
  }
}
