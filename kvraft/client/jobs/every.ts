// `Clerk.every`: a periodic job that several processes share, like a distributed cron. The processes queue on a lock,
// and its holder runs the job and stores its progress in the key `every/NAME/.last`. `JobRunner` is one process's part.
//
// The holder repeats these steps (`#runDue`):
//
//   1. Read the stored progress, and choose the next period (planner.ts).
//   2. Sleep until that period starts, by the job's clock (clock.ts).
//   3. Run the job's function, and record the period as done (progress.ts).
//
// Beside that loop, it compares its clock with those of the other processes (poll.ts).

import { closeOptionsOf, Backoff, Internal, mustBe, onAbort } from "../../../runtime/index.js";
import { alarmIn, errorBeforeStart, withDeadline, type CallOptions } from "../../../runtime/index.js";
import { checkCallback } from "../arguments.js";
import { bindMethods } from "../leases/bind-methods.js";
import { checkTtl, MIN_KEEP_ALIVE_TTL_MS } from "../leases/lease.js";
import { wasAborted } from "../leases/checked-signal.js";
import type { Waiter } from "../locks/lock.js";
import { calendarOf } from "./calendar.js";
import { JobClock } from "./clock.js";
import { JobCreation } from "./creation.js";
import { JobPlanner } from "./planner.js";
import { CHECK_INTERVAL_MS, ClockPoll } from "./poll.js";
import { writeProgress } from "./progress.js";
import { registerJob } from "./registry.js";
import { codeOf, isFatal, JobFailure, JobReporter, RunLostAgain } from "./reporter.js";
import { fixedScheduleOf, type CronSchedule, type Schedule } from "./schedule.js";
import type { JobStore } from "./store.js";
import { beginTenure, type Tenure } from "./tenure.js";

/** The argument of a job's function, which describes one run. */
export interface JobRun {
  /**
   * The start of the run's period, in milliseconds since the Unix epoch. It is unique per period and stays the same
   * when a run is repeated, so it can serve as an idempotency key.
   */
  readonly dueMs: number;
  /**
   * The fencing token. It increases whenever a process takes over the job. Resources that the job changes should reject
   * lower tokens.
   */
  readonly token: number;
  /** Aborts when another process may soon take over the job. The run should then stop. */
  readonly signal: AbortSignal;
}

/** Options of `Clerk.every`. */
export interface EveryOptions {
  /**
   * Shifts fixed periods by this many milliseconds. They start at multiples of their length since the Unix epoch, plus
   * this offset, so a daily job starts this long after midnight UTC. A cron expression takes no offset. Default: 0.
   */
  readonly offsetMs?: number;
  /** If the process that runs the job dies, another one takes over after this many milliseconds. Default: 10,000. */
  readonly ttlMs?: number;
  /** If true and several periods are due, only the latest one runs. Default: false, so all of them run in order. */
  readonly skipMissed?: boolean;
  /**
   * Called with any error that the job throws. The run is retried after a backoff, possibly in another process. Without
   * `onError`, this process stops running the job, and the error becomes an unhandled rejection, which ends a Node
   * process.
   *
   * It is also called with the store's errors, and with a `ClockSkewError` (`CLOCK_SKEW`) for a wrong wall clock. The
   * job continues, unless no retry can help, as after a failed disk. Without `onError`, these are process warnings,
   * except that `UNAVAILABLE` counts as an error of the job.
   */
  readonly onError?: (error: unknown) => void;
}

/** This process's handle on a periodic job, returned by `Clerk.every`. */
export interface Job extends AsyncDisposable {
  /**
   * Waits until a run in progress has ended, and leaves the job to the other processes. If the lock is lost or a minute
   * passes first, the run's signal is aborted, and the call returns. Another process repeats the period once the run
   * has stopped, or after `ttlMs`. `timeoutMs` replaces that minute and may be Infinity. After a timeout or an abort
   * the call rejects, and the run continues.
   */
  close(options?: CallOptions): Promise<void>;
}

const INITIAL_BACKOFF_MS = 500;
const MAX_BACKOFF_MS = 60_000;
/** `close` waits this long for a run, unless the caller sets a timeout. */
const CLOSE_GRACE_MS = 60_000;

/**
 * Runs a job once per period, in one of the participating processes. The holder of the job's lock runs it and records
 * each completed period. If the holder dies, the next one continues after that period.
 */
export class JobRunner implements Job {
  readonly #store: JobStore;
  readonly #schedule: Schedule;
  readonly #job: (run: JobRun) => unknown;
  readonly #options: EveryOptions;
  readonly #clock: JobClock;
  readonly #poll: ClockPoll;
  readonly #reporter: JobReporter;
  readonly #planner: JobPlanner;
  readonly #closing = new AbortController();
  /** Aborts when `close` has waited too long for a run. */
  readonly #graceOver = new AbortController();
  /** The period that was pending when a run of this process last lost the lock. */
  #lostPeriodMs: number | undefined;
  readonly #ended: Promise<void>;

  constructor(store: JobStore, when: number | CronSchedule, job: (run: JobRun) => unknown, options: EveryOptions) {
    const { ttlMs, offsetMs, skipMissed = false } = options;
    const schedule = scheduleOf(when, offsetMs);
    if (typeof job !== "function") throw mustBe("the job", "a function", job);
    if (typeof skipMissed !== "boolean") throw mustBe("skipMissed", "true or false", skipMissed);
    checkCallback("onError", options.onError);
    if (ttlMs !== undefined) checkTtl(ttlMs, MIN_KEEP_ALIVE_TTL_MS);

    const reporter = new JobReporter(store, options.onError);
    const clock = new JobClock(store.runtime, (what) => reporter.reportSkew(`${what}; check the time synchronization`));
    const creation = new JobCreation();
    this.#store = store;
    this.#schedule = schedule;
    this.#job = job;
    this.#options = options;
    this.#reporter = reporter;
    this.#clock = clock;
    this.#poll = new ClockPoll(store, clock, creation);
    this.#planner = new JobPlanner({ store, schedule, skipMissed, clock, creation, reporter });

    registerJob(store, this.#closing.signal);
    // A job keeps the process alive until it has ended.
    store.runtime[Internal.processRef]?.ref();
    bindMethods(this, ["close", Symbol.asyncDispose]);

    const removeListener = onAbort(store.closed, () => this.#closing.abort());
    this.#ended = this.#participate().finally(() => {
      removeListener();
      this.#closing.abort();
      store.runtime[Internal.processRef]?.unref();
    });
    void this.#poll.serve(this.#closing.signal);
    void this.#watchClock();
  }

  async close(argument?: CallOptions): Promise<void> {
    const options = closeOptionsOf(argument);
    // Do not begin to close if the timeout is 0, or the signal has already aborted.
    const optionsError = errorBeforeStart("close", options);
    if (optionsError) throw optionsError;

    const { clock } = this.#store.runtime;
    this.#closing.abort();
    // The wait needs a limit: the job's current run may be waiting for its abort signal, or for this very `close` call.
    const giveUp = (): void => this.#graceOver.abort();
    const timer = options.timeoutMs === undefined ? clock.setTimeout(giveUp, CLOSE_GRACE_MS) : undefined;
    try {
      await this.#reporter.watchClose(withDeadline(clock, "close", options, this.#ended));
    } finally {
      if (timer !== undefined) clock.clearTimeout(timer);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Notices a jump of the wall clock, also while this process waits for the lock, and a run that does not end. */
  async #watchClock(): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      this.#clock.check();
      this.#reporter.checkRun(this.#schedule);
      await this.#store.runtime.clock.sleep(CHECK_INTERVAL_MS, signal).catch(() => {});
    }
  }

  /** Queues for the job's lock and runs the job, again and again, until the job is closed or has failed for good. */
  async #participate(): Promise<void> {
    const { runtime, queue } = this.#store;
    const { ttlMs } = this.#options;
    const backoff = new Backoff(runtime.random, INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
    const { signal } = this.#closing;
    while (!signal.aborted) {
      try {
        // The lock's key needs no value. A wait "untilHeld" ends only with the lock or an error, and never with null.
        const lockOptions = { signal, ...(ttlMs !== undefined && { ttlMs }) };
        const lock = (await queue.acquire(/* value */ "", lockOptions, "untilHeld")) as Waiter;
        try {
          await this.#lead(lock, () => backoff.reset());
        } finally {
          await lock.releaseAfterWork();
        }
      } catch (error) {
        if (this.#isFromClosing(error)) return;
        this.#reporter.reportFailure(error);
        if (isFatal(error)) return;

        const backoffMs = backoff.next();
        // The alarm matters only in tests. It stops fake timers from jumping past the time of the retry.
        const removeAlarm = alarmIn(runtime.clock, backoffMs);
        await runtime.clock.sleep(backoffMs, signal).catch(() => {});
        removeAlarm?.();
      }
    }
  }

  /** Whether the error only means that the job or its clerk was closed. */
  #isFromClosing(error: unknown): boolean {
    if (error instanceof JobFailure) return false;
    return this.#store.closed.aborted || codeOf(error) === "CLOSED" || isAborted(error, this.#closing.signal);
  }

  /** Runs the job as long as this process holds the lock. Calls `onRunRecorded` after each completed run. */
  async #lead(lock: Waiter, onRunRecorded: () => void): Promise<void> {
    if (lock.signal.aborted || this.#closing.signal.aborted) return;
    const tenure = beginTenure(lock, this.#closing.signal, this.#graceOver.signal);

    void this.#poll.lead(tenure.stop);
    try {
      const work = this.#runDue(tenure, onRunRecorded);
      // Wait for the work, but stop waiting if it is abandoned. `withDeadline` gets only that signal, and no timeout.
      await withDeadline(this.#store.runtime.clock, "the job", { signal: tenure.abandoned }, work);
    } catch (error) {
      if (!isAborted(error, tenure.stop)) throw error;
    } finally {
      tenure.end();
    }
  }

  /** The lock holder's loop, whose steps the top of this file lists. Each `continue` goes back to step 1. */
  async #runDue({ lock, stop, runSignal, abandoned }: Tenure, onRunRecorded: () => void): Promise<void> {
    const schedule = this.#schedule;
    while (!stop.aborted) {
      const { jumps } = this.#clock;
      const plan = await this.#planner.plan(stop);
      if (plan === null) continue;

      const { position, version } = plan;
      const { nextMs } = position;
      const isDue = await this.#sleepUntil(nextMs, jumps, stop);
      if (!isDue) continue;

      // A process that was paused may have lost the lock, and another process may have run this period.
      const isHeld = await lock.isStillHeld(runSignal);
      if (!isHeld || stop.aborted) return;

      const dueMs = this.#planner.dueMs(position);
      this.#reporter.onRunStart(dueMs);
      try {
        await lock.protect(() => this.#job({ dueMs, token: lock.token, signal: runSignal }));
      } catch (error) {
        // A job may throw in response to its aborted signal. That is not a failure.
        if (!wasAborted(runSignal)) throw new JobFailure("the job has failed", { cause: error });
      } finally {
        this.#reporter.onRunEnd();
      }

      // A run whose signal has aborted may have stopped halfway, so it is not recorded. `wasAborted` does not check the
      // TTL anew, on purpose: a function that blocked the event loop beyond the TTL, and never read its signal, has
      // done all its work, and must not run again.
      if (wasAborted(runSignal)) return this.#onAbortedRun(nextMs);

      const done = { ...position, lastMs: dueMs, nextMs: schedule.periodAfter(dueMs) };
      // If another process has written the progress meanwhile, this write has no effect, and the next round reads that.
      await writeProgress(this.#store, version, schedule, done, abandoned);
      this.#reporter.onRecorded();
      onRunRecorded();
    }
  }

  /**
   * Handles a run that has lost the lock. One repeat of a period is an ordinary failover. If a run of the same period
   * has lost the lock before, this throws `RunLostAgain`, so that the job backs off.
   *
   * `pendingMs` is the first period that is not done. Unlike the run's `dueMs`, it stays the same from one attempt to
   * the next, even with `skipMissed`.
   */
  #onAbortedRun(pendingMs: number): void {
    if (this.#closing.signal.aborted) return;
    if (pendingMs === this.#lostPeriodMs) throw new RunLostAgain();
    this.#lostPeriodMs = pendingMs;
  }

  /**
   * Sleeps until the job's clock reaches `timeMs`. `jumps` is the clock's count when the run was planned. Returns false
   * if the clock has jumped since, so the run must be planned again.
   */
  async #sleepUntil(timeMs: number, jumps: number, signal: AbortSignal): Promise<boolean> {
    for (;;) {
      // Rounding up keeps a remainder below the resolution of the clock from making this loop spin.
      const leftMs = Math.ceil(timeMs - this.#clock.now());
      if (this.#clock.jumps !== jumps) return false;
      if (leftMs <= 0) return true;

      // The alarm matters only in tests. It stops fake timers from jumping past the start of the period.
      const removeAlarm = alarmIn(this.#store.runtime.clock, leftMs);
      try {
        await this.#store.runtime.clock.sleep(Math.min(leftMs, CHECK_INTERVAL_MS), signal);
      } finally {
        removeAlarm?.();
      }
    }
  }
}

function scheduleOf(when: number | CronSchedule, offsetMs: number | undefined): Schedule {
  if (typeof when === "number") return fixedScheduleOf(when, offsetMs);
  if (Object.prototype.toString.call(when) !== "[object Object]") {
    throw mustBe("the schedule", 'a number of milliseconds, or like { cron: "0 3 * * *" }', when);
  }
  if (offsetMs !== undefined) throw mustBe("offsetMs", "left out beside a cron expression", offsetMs);
  return calendarOf(when);
}

function isAborted(error: unknown, signal: AbortSignal): boolean {
  return signal.aborted && (error === signal.reason || codeOf(error) === "ABORTED");
}
