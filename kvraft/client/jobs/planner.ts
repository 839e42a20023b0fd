// Chooses the next period of a periodic job (`Clerk.every`), for the process that holds the job's lock.
//
// Usually that is the period after the last recorded run (schedule.ts). The rest of this file repairs progress that a
// wrong clock has written. A time is *confirmed* if a majority of at least two processes agrees with it (clock.ts). A
// first period that was chosen by an unconfirmed clock is a *guess*.
//
//   finding                                            response
//   A majority shows that the guess was far ahead.     The job starts anew from the present.
//   The next period lies before the job's creation,    The job starts anew from its true creation (creation.ts), and
//   because the creator's clock was behind.            reports the periods that it skips.
//   The last run lies in the future.                   If the clock is confirmed, the job rewinds to the present.
//                                                      Otherwise it normally moves its clock up to that run.

import { formatTimeOfDay } from "../../../runtime/index.js";
import { describeMs, TOLERANCE_MS, type JobClock } from "./clock.js";
import type { JobCreation } from "./creation.js";
import type { ClockPoll } from "./poll.js";
import type { JobReporter } from "./reporter.js";
import { isSameSchedule, nextPeriod, periodStart, writeProgress, type Progress, type Schedule } from "./schedule.js";
import type { JobStore } from "./store.js";

/** The next run. It also has the `version` and `createdMs` with which that run must be recorded. */
export interface Plan extends Pick<Progress, "version" | "createdMs"> {
  /** The start of the period to run. */
  readonly nextMs: number;
}

/**
 * Where the job goes on. `lastMs` is the start of the last period that counts as done, and `nextMs` that of the next.
 */
type Choice =
  | { readonly kind: "continue"; readonly lastMs: number; readonly nextMs: number }
  | { readonly kind: "rewind"; readonly nextMs: number }
  | {
      readonly kind: "startAnew";
      readonly lastMs: number;
      readonly nextMs: number;
      /** The period that would have run next. A new job has none. */
      readonly pendingMs: number | undefined;
    };

/** The parts of a `JobRunner` (every.ts) that its planner works with. */
interface JobParts {
  readonly store: JobStore;
  readonly schedule: Schedule;
  readonly clock: JobClock;
  readonly creation: JobCreation;
  readonly poll: ClockPoll;
  readonly reporter: JobReporter;
}

export class JobPlanner {
  readonly #store: JobStore;
  readonly #schedule: Schedule;
  readonly #clock: JobClock;
  readonly #creation: JobCreation;
  readonly #poll: ClockPoll;
  readonly #reporter: JobReporter;
  /** The monotonic time of the call to `every`. */
  readonly #startedAt: number;
  /**
   * Set while this process has guessed the first period, and no majority has judged the guess. It holds the clock's
   * offset at the guess, without the part of that offset which came from suspends.
   */
  #guess: { readonly offsetWithoutSuspends: number } | undefined;
  /** The version of the progress whose future last run has been reported, so that the warning is not repeated. */
  #reportedVersion = 0;

  constructor({ store, schedule, clock, creation, poll, reporter }: JobParts) {
    this.#store = store;
    this.#schedule = schedule;
    this.#clock = clock;
    this.#creation = creation;
    this.#poll = poll;
    this.#reporter = reporter;
    this.#startedAt = store.runtime.clock.now();
  }

  /** Forgets an earlier guess, because other processes may have run the job since. */
  onLockAcquired(): void {
    this.#guess = undefined;
  }

  /**
   * Chooses the next period to run, and stores a new or changed schedule. Returns null if another process has written
   * first.
   */
  async plan(progress: Progress, signal: AbortSignal): Promise<Plan | null> {
    const schedule = this.#schedule;
    const { version } = progress;

    const wasWrongGuess = this.#wasGuessAhead();
    if (this.#clock.isConfirmed) this.#guess = undefined;
    const createdMs = this.#creationEstimateToStore(progress);
    const choice = this.#choose(progress, wasWrongGuess);

    // A rewind is stored only after the next run, because another process may yet prove this clock wrong.
    if (choice.kind === "rewind") return { nextMs: choice.nextMs, version };

    const { lastMs, nextMs } = choice;
    const isStored = isSameTime(createdMs, progress.createdMs) && isSameSchedule(schedule, progress.schedule);
    if (choice.kind === "continue" && isStored) return { nextMs, version, createdMs };

    const written = await writeProgress(this.#store, version, { ...schedule, lastMs, nextMs, createdMs }, signal);
    if (written === undefined) return null;

    // After a new start, all periods up to `lastMs` count as done. If the pending one is among them, it will never run.
    const pendingMs = choice.kind === "startAnew" ? choice.pendingMs : undefined;
    if (pendingMs !== undefined && pendingMs <= lastMs) this.#reportDropped(pendingMs, lastMs);
    return { nextMs, version: written, createdMs };
  }

  /** Applies the table at the top of this file. */
  #choose(progress: Progress, wasWrongGuess: boolean): Choice {
    const clock = this.#clock;
    const { periodMs } = this.#schedule;
    const { lastMs } = progress;
    const isNewJob = lastMs === undefined;
    if (isNewJob) return this.#startAnew(/* pendingMs */ undefined);

    const pendingMs = progress.nextMs ?? lastMs + periodMs;
    const correctedMs = this.#creation.correctedMs(progress.createdMs);
    const isPendingBeforeCreation = correctedMs !== undefined && pendingMs < correctedMs - TOLERANCE_MS;
    if (isPendingBeforeCreation) return this.#startAnew(pendingMs, correctedMs);
    if (wasWrongGuess) return this.#startAnew(pendingMs);

    const isLastRunInFuture = lastMs > clock.now() + periodMs + TOLERANCE_MS;
    if (isLastRunInFuture) {
      const aheadMs = lastMs - clock.now();
      if (this.#trustsClockOver(progress)) return this.#rewind(progress, aheadMs);
      clock.advanceTo(lastMs, periodMs);
      const remedy = `the job continues from that run; if this clock is right, delete the key ${this.#store.prefix}.last`;
      this.#reportFutureRun(progress, aheadMs, remedy);
    }

    return { kind: "continue", lastMs, nextMs: nextPeriod(this.#schedule, lastMs, progress, clock.now()) };
  }

  /** Whether a majority now shows that the clock which guessed the first period was more than a period ahead. */
  #wasGuessAhead(): boolean {
    const clock = this.#clock;
    if (this.#guess === undefined || !clock.isConfirmed) return false;

    // If the clock had not been corrected since the guess, only suspends would have changed its offset.
    const uncorrectedOffset = this.#guess.offsetWithoutSuspends + clock.suspendedMs;
    return uncorrectedOffset - clock.offset > this.#schedule.periodMs + TOLERANCE_MS;
  }

  /**
   * Returns the `createdMs` for the stored progress. A forward jump of the wall clock suggests that the job was created
   * later than it seemed. That later time is stored until a majority confirms the clock, because this process may exit
   * before another one joins.
   */
  #creationEstimateToStore(progress: Progress): number | undefined {
    if (this.#clock.isConfirmed) return undefined;

    // An earlier holder's estimate is passed on, unless this process has started the job anew since, by a guess.
    const inheritedMs = this.#guess === undefined ? progress.createdMs : undefined;
    return this.#creation.estimateMs() ?? inheritedMs;
  }

  /**
   * Starts the job at the present, or at `creationMs` if that is earlier. The period that contains that moment counts
   * as done, because it began before the job existed. `pendingMs` is undefined for a new job.
   */
  #startAnew(pendingMs: number | undefined, creationMs?: number): Choice {
    const clock = this.#clock;
    clock.dropShift();
    if (pendingMs === undefined) this.#creation.markOrigin();
    if (!clock.isConfirmed) this.#recordGuess();

    // A test's fake timers may have skipped periods between the call to `every` and this moment.
    const presentMs = clock.isFake ? this.#startedAt + clock.offset : clock.now();
    const lastMs = periodStart(this.#schedule, Math.min(presentMs, creationMs ?? presentMs));
    return { kind: "startAnew", lastMs, nextMs: lastMs + this.#schedule.periodMs, pendingMs };
  }

  #recordGuess(): void {
    this.#guess = { offsetWithoutSuspends: this.#clock.offset - this.#clock.suspendedMs };
  }

  /** Whether this process's clock is more credible than a last run that is recorded for a future time. */
  #trustsClockOver({ nextMs }: Progress): boolean {
    // Earlier releases of this library stored no `nextMs`, and did not check their clocks.
    const isFromOldClient = nextMs === undefined;
    return this.#clock.isConfirmed || (isFromOldClient && this.#poll.isAlone);
  }

  /** Goes back to the present from a last run that lies `aheadMs` in the future. */
  #rewind(progress: Progress, aheadMs: number): Choice {
    // An unconfirmed clock may be the wrong one after all. So the rewind is treated like the creation of a job, which
    // is repaired if a majority later finds this clock ahead or behind.
    if (!this.#clock.isConfirmed) {
      this.#recordGuess();
      this.#creation.markOrigin();
    }

    const remedy = "the job continues from the present, so periods that ran early will run again";
    this.#reportFutureRun(progress, aheadMs, remedy);
    return { kind: "rewind", nextMs: periodStart(this.#schedule, this.#clock.now()) + this.#schedule.periodMs };
  }

  #reportFutureRun({ version }: Progress, aheadMs: number, remedy: string): void {
    const found = `its last run is recorded for a time ${describeMs(aheadMs)} ahead of this machine's clock`;
    if (version !== this.#reportedVersion) this.#reporter.reportSkew(`${found}; ${remedy}`);
    this.#reportedVersion = version;
  }

  #reportDropped(firstMs: number, lastMs: number): void {
    const [first, last] = [firstMs, lastMs].map(formatTimeOfDay);
    this.#reporter.reportSkew(
      `the periods from ${first} to ${last} will not run, because the clock that created the job seems to have been behind; ` +
        "if that machine was suspended instead, run them by hand",
    );
  }
}

/** Whether two optional times of day agree. A missing time counts as 0, so it differs from any recent time. */
function isSameTime(oneMs = 0, otherMs = 0): boolean {
  return Math.abs(oneMs - otherMs) <= TOLERANCE_MS;
}
