// Chooses the next period of a periodic job (`Clerk.every`), for the process that holds the job's lock.
//
// Usually that is the period after the last recorded run (schedule.ts). The rest of this file repairs progress that a
// wrong clock has written. A time is *confirmed* if a majority of at least two processes agrees with it (clock.ts). A
// first period that was chosen by an unconfirmed clock is a *guess*.
//
//   finding                                            response
//   A majority shows that the guess was far ahead.     The job starts anew from the present.
//   The next period lies before the job's creation,    The job starts anew from its true creation, and reports the
//   because the creator's clock was behind.            periods that it skips.
//   The last run lies in the future.                   If the clock is confirmed, the job rewinds to the present.
//                                                      Otherwise it normally moves its clock up to that run.

import { formatTimeOfDay } from "../../../runtime/index.js";
import { describeMs, TOLERANCE_MS, type JobClock } from "./clock.js";
import type { ClockPoll } from "./poll.js";
import type { JobReporter } from "./reporter.js";
import { isSameSchedule, nextPeriod, periodStart, writeProgress, type Progress, type Schedule } from "./schedule.js";
import type { JobStore } from "./store.js";

/** The next run. It also has the `version` and `createdMs` with which that run must be recorded. */
export interface Plan extends Pick<Progress, "version" | "createdMs"> {
  /** The start of the period to run. */
  readonly nextMs: number;
}

export class JobPlanner {
  readonly #store: JobStore;
  readonly #schedule: Schedule;
  readonly #clock: JobClock;
  readonly #poll: ClockPoll;
  readonly #reporter: JobReporter;
  /** The monotonic time of the call to `every`. */
  readonly #startedAt: number;
  /**
   * The offset that the job's clock had when this process guessed the first period, or undefined if no guess is open. A
   * suspend raises the offset without changing the clock's accuracy, so the suspends until then are subtracted.
   */
  #guessedOffset: number | undefined;
  /** The version of the progress whose future last run has been reported, so that the warning is not repeated. */
  #reportedVersion = 0;

  constructor(store: JobStore, schedule: Schedule, clock: JobClock, poll: ClockPoll, reporter: JobReporter) {
    this.#store = store;
    this.#schedule = schedule;
    this.#clock = clock;
    this.#poll = poll;
    this.#reporter = reporter;
    this.#startedAt = store.runtime.clock.now();
  }

  /** Forgets an earlier guess, because other processes may have run the job since. */
  onLockAcquired(): void {
    this.#guessedOffset = undefined;
  }

  /**
   * Chooses the next period to run, and stores a new or changed schedule. Returns null if another process has written
   * first.
   */
  async plan(progress: Progress, signal: AbortSignal): Promise<Plan | null> {
    const clock = this.#clock;
    const schedule = this.#schedule;
    const { periodMs } = schedule;
    const { version } = progress;

    const wasWrongGuess = this.#wasGuessAhead();
    if (clock.isConfirmed) this.#guessedOffset = undefined;
    const createdMs = this.#creationToStore(progress);

    // The next period according to the stored progress. A new job has none, which Infinity stands for.
    const pendingMs = progress.nextMs ?? (progress.lastMs ?? Infinity) + periodMs;
    const trueCreationMs = clock.correctedCreation(progress.createdMs);
    const predatesJob = trueCreationMs !== undefined && pendingMs < trueCreationMs - TOLERANCE_MS;

    let { lastMs } = progress;
    let nextMs: number;
    if (lastMs === undefined || wasWrongGuess || predatesJob) {
      lastMs = this.#startAnew(progress, predatesJob ? trueCreationMs : Infinity);
      nextMs = lastMs + periodMs;
    } else {
      const isInFuture = lastMs > clock.now() + periodMs + TOLERANCE_MS;
      if (isInFuture) {
        const response = this.#onFutureRun(lastMs, progress);
        // The rewind is stored only after the next run, because another process may yet prove this clock wrong.
        if (response === "rewind") return { nextMs: periodStart(schedule, clock.now()) + periodMs, version };
      }

      nextMs = nextPeriod(schedule, lastMs, progress, clock.now());
      const isUpToDate = isSameTime(createdMs, progress.createdMs) && isSameSchedule(schedule, progress.schedule);
      if (isUpToDate) return { nextMs, version, createdMs };
    }

    const written = await writeProgress(this.#store, version, { ...schedule, lastMs, nextMs, createdMs }, signal);
    if (written === undefined) return null;

    // After a new start, all periods up to `lastMs` count as done. If the pending one is among them, it will never run.
    if ((predatesJob || wasWrongGuess) && pendingMs <= lastMs) this.#reportDropped(pendingMs, lastMs);
    return { nextMs, version: written, createdMs };
  }

  /** Whether a majority now shows that the clock which guessed the first period was more than a period ahead. */
  #wasGuessAhead(): boolean {
    const clock = this.#clock;
    if (this.#guessedOffset === undefined || !clock.isConfirmed) return false;

    // If the clock had stayed as it was at the guess, it would have this offset now.
    const uncorrectedOffset = this.#guessedOffset + clock.suspendedMs;
    return uncorrectedOffset - clock.offset > this.#schedule.periodMs + TOLERANCE_MS;
  }

  /**
   * Returns the `createdMs` for the stored progress. A forward jump of the wall clock suggests that the job was created
   * later than it seemed. That later time is stored until a majority confirms the clock, because this process may exit
   * before another one joins.
   */
  #creationToStore(progress: Progress): number | undefined {
    if (this.#clock.isConfirmed) return undefined;

    // An earlier holder's estimate is passed on, unless this process has chosen the first period itself.
    const inheritedMs = this.#guessedOffset === undefined ? progress.createdMs : undefined;
    return this.#clock.creationByJumpedClockMs ?? inheritedMs;
  }

  /**
   * Starts the job at the present, or at `latestStartMs` if that is earlier. Returns the start of the period that
   * contains that moment. This period counts as done, because it began before the job existed.
   */
  #startAnew(progress: Progress, latestStartMs: number): number {
    const clock = this.#clock;
    clock.dropShift();
    if (progress.lastMs === undefined) clock.markOrigin();
    if (!clock.isConfirmed) this.#recordGuess();

    // Fake timers may have skipped periods between the call to `every` and this moment.
    const startMs = clock.isFake ? this.#startedAt + clock.offset : clock.now();
    return periodStart(this.#schedule, Math.min(startMs, latestStartMs));
  }

  #recordGuess(): void {
    this.#guessedOffset = this.#clock.offset - this.#clock.suspendedMs;
  }

  /**
   * Handles and reports a last run that is recorded for a future time. Either the record is wrong, and the caller must
   * rewind the job to the present. Or this process's clock is wrong, and this method advances it to that run.
   */
  #onFutureRun(lastMs: number, { nextMs, version }: Progress): "rewind" | "continue" {
    const clock = this.#clock;
    const found = `its last run is recorded for a time ${describeMs(lastMs - clock.now())} ahead of this machine's clock`;

    // Earlier releases of this library stored no `nextMs`, and did not check their clocks. So a process that is alone
    // trusts its own clock more than a future run that such a client has recorded.
    const isFromOldClient = nextMs === undefined;
    const rewinds = clock.isConfirmed || (isFromOldClient && this.#poll.isAlone);
    if (!rewinds) {
      clock.advanceTo(lastMs, this.#schedule.periodMs);
    } else if (!clock.isConfirmed) {
      this.#recordGuess();
      clock.markOrigin();
    }

    const remedy = rewinds
      ? "the job continues from the present, so periods that ran early will run again"
      : `the job continues from that run; if this clock is right, delete the key ${this.#store.prefix}.last`;
    if (version !== this.#reportedVersion) this.#reporter.skew(`${found}; ${remedy}`);
    this.#reportedVersion = version;
    return rewinds ? "rewind" : "continue";
  }

  #reportDropped(firstMs: number, lastMs: number): void {
    const [first, last] = [firstMs, lastMs].map(formatTimeOfDay);
    this.#reporter.skew(
      `the periods from ${first} to ${last} will not run, because the clock that created the job seems to have been behind; ` +
        "if that machine was suspended instead, run them by hand",
    );
  }
}

/** Whether two optional times of day agree. A missing time counts as 0, so it differs from any recent time. */
function isSameTime(oneMs = 0, otherMs = 0): boolean {
  return Math.abs(oneMs - otherMs) <= TOLERANCE_MS;
}
