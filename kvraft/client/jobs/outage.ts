// The wait before a periodic job (`Clerk.every`) runs the periods that it seems to have missed.
//
// Overdue periods can mean an outage, a clock that is ahead, or a job that was created by a clock that was behind. Only
// other processes can tell these apart, so the holder of the job's lock polls their clocks for a while. It counts its
// polls in an expiring key, from which the next holder continues. Otherwise short-lived workers would never run the
// job.
//
// For example, a lone process starts a job that runs every minute. If the next period is ten minutes overdue, the
// process first polls 3 times, which takes about 6 s. If it is two hours overdue, the process polls 10 times. If it
// exits during the fourth of those polls, the next holder does the other 6.
//
// A process that takes over within ten minutes continues the wait. If no other process appears, the job catches up.
// Under a wrong clock those periods run early, and may run again.

import { isCount } from "../../../runtime/index.js";
import { TOLERANCE_MS, type JobClock } from "./clock.js";
import type { JobCreation } from "./creation.js";
import type { ClockPoll } from "./poll.js";
import { fieldsOf, ignoreStoreFull, isTime, type JobStore } from "./store.js";

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const SHORT_OUTAGE_POLLS = 3;
const LONG_OUTAGE_POLLS = 10;
/** The pause before each poll of the wait. */
const POLL_PAUSE_MS = 2000;
const COUNT_TTL_MS = 600_000;

/**
 * Returns the delay beyond which an outage counts as long. That is normally an hour. But it is at least two periods,
 * which matters for a slow job. For a fast job it is only a hundred periods, but no less than a minute.
 */
function longOutageMs(periodMs: number): number {
  const forLongPeriods = Math.max(HOUR_MS, 2 * periodMs);
  const forShortPeriods = Math.max(MINUTE_MS, 100 * periodMs);
  return Math.min(forLongPeriods, forShortPeriods);
}

/** The wait of one holder of the job's lock. */
export class OutageWait {
  readonly #store: JobStore;
  readonly #clock: JobClock;
  readonly #creation: JobCreation;
  readonly #poll: ClockPoll;
  readonly #key: string;
  /**
   * The polls so far, including those of earlier holders. It is undefined until their count has been read. Once the
   * wait is over it is Infinity, so that this holder never waits again.
   */
  #polls: number | undefined;
  /** The corrections of the clock (clock.ts) when the wait began. Another one makes it begin again. */
  #corrections: number;

  constructor(store: JobStore, clock: JobClock, creation: JobCreation, poll: ClockPoll) {
    this.#store = store;
    this.#clock = clock;
    this.#creation = creation;
    this.#poll = poll;
    this.#corrections = clock.corrections;
    this.#key = `${store.prefix}.outage`;
  }

  /**
   * Does one step of the wait if the period at `nextMs` is suspiciously late: stores the count, pauses, and polls.
   * Returns true if it did, in which case the caller must plan again. Returns false if the period may run.
   */
  async pollIfOverdue(nextMs: number, periodMs: number, signal: AbortSignal): Promise<boolean> {
    const { clerk, runtime } = this.#store;
    if (this.#corrections !== this.#clock.corrections) {
      this.#corrections = this.#clock.corrections;
      this.#polls = 0;
      return true;
    }

    const needed = this.#neededPolls(nextMs, periodMs);
    if (this.#polls === undefined && needed > 0) this.#polls = await this.#earlierPolls(nextMs, signal);
    this.#polls ??= 0;

    if (this.#polls >= needed) {
      this.#polls = Infinity;
      // The period now runs by this clock, so a single process that disagrees later must not change the job's time.
      this.#clock.establish();
      // Nobody has disputed the correction. So if this process has created the job, it must not make up a long outage.
      const mayPrecedeCreation = this.#corrections > 0 && needed === LONG_OUTAGE_POLLS;
      return mayPrecedeCreation && this.#creation.acceptCorrection();
    }

    const beganAt = runtime.clock.now();
    // Store the count before the poll, because this process may exit before the poll ends.
    this.#polls++;
    const count = JSON.stringify({ polls: this.#polls, timeMs: Math.round(this.#clock.now()) });
    await clerk.put(this.#key, count, { ttlMs: COUNT_TTL_MS, signal }).catch(ignoreStoreFull);
    await runtime.clock.sleep(POLL_PAUSE_MS, signal);
    this.#poll.reset();
    const lastDoneMs = nextMs - periodMs;
    await this.#poll.update(lastDoneMs, signal);

    // On a slow disk one poll lasts as long as many pauses. Count each of those as a poll, because other processes had
    // that time to appear.
    this.#polls += Math.max(0, Math.floor((runtime.clock.now() - beganAt) / POLL_PAUSE_MS) - 1);
    return true;
  }

  /** Returns how many polls must precede the run of the period at `nextMs`. */
  #neededPolls(nextMs: number, periodMs: number): number {
    const clock = this.#clock;
    if (clock.isFake) return 0;

    // A confirmed clock is not ahead. If this process also knows when the job began (creation.ts), the planner has
    // already skipped the periods from before that. Only an outage is left as an explanation.
    const isCertain = clock.isConfirmed && this.#creation.origin !== undefined;
    const overdueMs = clock.now() - nextMs;
    if (overdueMs > longOutageMs(periodMs) && !isCertain) return LONG_OUTAGE_POLLS;

    // A shorter delay is no reason to doubt a clock that has been through a poll, or by which the job already goes.
    if (clock.isEstablished) return 0;
    return overdueMs > TOLERANCE_MS ? SHORT_OUTAGE_POLLS : 0;
  }

  /** An earlier holder's polls count if this period was already due for it, and its clock was close to this one. */
  async #earlierPolls(nextMs: number, signal: AbortSignal): Promise<number> {
    const { polls, timeMs } = fieldsOf(await this.#store.clerk.entry(this.#key, { signal }));
    const isSameOutage = isTime(timeMs) && nextMs <= timeMs && Math.abs(this.#clock.now() - timeMs) <= COUNT_TTL_MS;
    return isSameOutage && isCount(polls) ? polls : 0;
  }
}
