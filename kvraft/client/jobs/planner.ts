// Chooses the next period of a periodic job (`Clerk.every`), for the process that holds the job's lock.
//
// Usually that is the period after the last recorded run (schedule.ts). If that period is overdue, or that run lies in
// the future, either this clock is wrong or an earlier one was. So the process first waits until its time has lasted
// (clock.ts), and then believes it:
//
//   finding                                              response
//   The last run lies over two minutes in the future.    The job *rewinds* to the present, and remembers that run.
//   The time has jumped up to the remembered run.        The job goes on from there, so that no downtime is lost.
//   Overdue periods lie before the job's creation.       The job skips them (creation.ts).
//   The job seems to have been down for far longer       The job skips them too, because its creator's clock was
//   than it has ever run.                                probably set while no process ran.

import { formatTimeOfDay } from "../../../runtime/index.js";
import { describeMs, SETTLE_MS, TOLERANCE_MS, type JobClock } from "./clock.js";
import type { JobCreation } from "./creation.js";
import type { JobReporter } from "./reporter.js";
import { hasRun, isSameSchedule, nextPeriod, NOTE_NAMES, periodStart, writeProgress } from "./schedule.js";
import type { Position, Progress, Schedule } from "./schedule.js";
import type { JobStore } from "./store.js";

/** The wait before a period that is only a little late. It lets other processes appear and outvote a wrong clock. */
const SHORT_WAIT_MS = 6000;
/** A downtime is incredible if it has more than this many periods, and more than this many for each recorded run. */
const CREDIBLE_PERIODS = 500;
const CREDIBLE_PERIODS_PER_RUN = 100;

/** The job's stored position, or why there is none to go by. After either reason, the caller must plan again. */
export type Plan = { readonly position: Position; readonly version: number } | "mustWait" | "overwritten";

/** A position, and the report that is due once it is stored. */
interface Choice {
  readonly position: Position;
  readonly report?: string;
}

/** The parts of a `JobRunner` (every.ts) that its planner works with. */
interface JobParts {
  readonly store: JobStore;
  readonly schedule: Schedule;
  readonly skipMissed: boolean;
  readonly clock: JobClock;
  readonly creation: JobCreation;
  readonly reporter: JobReporter;
}

export class JobPlanner {
  readonly #parts: JobParts;

  constructor(parts: JobParts) {
    this.#parts = parts;
  }

  /** Chooses the next period to run, and stores the job's position if it has changed. */
  async plan(progress: Progress, signal: AbortSignal): Promise<Plan> {
    const { store, schedule, reporter } = this.#parts;
    const stored = this.#positionOf(progress);
    const mustWait = this.#mustWait(stored);
    const { position, report } = mustWait ? this.#noteDoubt(stored) : this.#repair(stored, progress.version);

    const isStored =
      isSameSchedule(schedule, progress.schedule) &&
      (progress.nextMs ?? stored.nextMs) === position.nextMs &&
      NOTE_NAMES.every((name) => isSameTime(position[name], progress.notes[name]));
    const version = isStored
      ? progress.version
      : await writeProgress(store, progress.version, { ...schedule, ...position }, signal);
    if (version === undefined) return "overwritten";

    if (report !== undefined) reporter.reportSkew(report);
    return mustWait ? "mustWait" : { position, version };
  }

  /** Returns the period to run, once the next one of a planned position has begun. */
  dueMs({ nextMs, doubtedMs = nextMs }: Position): number {
    const { clock, schedule, skipMissed } = this.#parts;
    if (!skipMissed) return nextMs;

    // The wait of an earlier process does not vouch for a clock that is far ahead of it.
    const hasLasted = clock.isFake || clock.lastedMs >= SETTLE_MS;
    const trustedMs = hasLasted ? clock.now() : Math.min(clock.now(), doubtedMs + SETTLE_MS);
    return Math.max(nextMs, periodStart(schedule, trustedMs));
  }

  /** Returns where the stored progress leaves the job under this process's schedule. */
  #positionOf(progress: Progress): Position {
    const { clock, creation, schedule } = this.#parts;
    const { lastMs, notes } = progress;
    if (lastMs === undefined) {
      // A test's fake timers may have skipped periods between the call to `every` and this moment.
      const originMs = Math.floor(clock.isFake ? clock.startMs : clock.now());
      creation.markOrigin(originMs);
      return { ...this.#after(originMs), originMs };
    }

    if (notes.originMs !== undefined && lastMs <= clock.now()) creation.recallOrigin(notes.originMs);
    return { ...notes, lastMs, nextMs: nextPeriod(schedule, lastMs, progress, clock.now()) };
  }

  /** Returns the position in which the period that contains `timeMs` is the last one done. */
  #after(timeMs: number): Position {
    const { schedule } = this.#parts;
    const lastMs = periodStart(schedule, timeMs);
    return { lastMs, nextMs: lastMs + schedule.periodMs };
  }

  /** Whether going on from this position would leave out a period. One run that was early is no reason to repeat it. */
  #isInFuture(position: Position): boolean {
    const { clock, schedule } = this.#parts;
    const { lastMs, nextMs } = position;
    return (hasRun(lastMs, position) ? nextMs - 2 * schedule.periodMs : lastMs) > clock.now() + TOLERANCE_MS;
  }

  // ---- the wait for the time to last --------------------------------------------------------------------------------

  #mustWait(position: Position): boolean {
    const { clock } = this.#parts;
    const lateMs = clock.now() - position.nextMs;
    const isInFuture = this.#isInFuture(position);
    if (clock.isFake || (lateMs <= TOLERANCE_MS && !isInFuture)) return false;

    // After a small step back, a pause does less harm than running periods again.
    if (isInFuture && position.lastMs - clock.now() <= SETTLE_MS) return true;

    const waitMs = isInFuture || lateMs > SETTLE_MS ? SETTLE_MS : SHORT_WAIT_MS;
    const doubtedMs = clock.isOnProbation ? undefined : this.#doubtedMs(position);
    const byAllProcessesMs = doubtedMs === undefined ? 0 : clock.now() - doubtedMs;
    return Math.max(clock.lastedMs, byAllProcessesMs) < waitMs;
  }

  /**
   * Returns when the first process began to wait. Later ones continue that wait, or else short-lived workers would
   * never run the job. It does not count for periods that were far from due then.
   */
  #doubtedMs(position: Position): number | undefined {
    const { doubtedMs, nextMs } = position;
    if (doubtedMs === undefined || doubtedMs > this.#parts.clock.now() + TOLERANCE_MS) return undefined;
    return nextMs <= doubtedMs + SETTLE_MS || this.#isInFuture(position) ? doubtedMs : undefined;
  }

  #noteDoubt(position: Position): Choice {
    const doubtedMs = this.#doubtedMs(position) ?? Math.floor(this.#parts.clock.now());
    return { position: { ...position, doubtedMs, createdMs: this.#createdMs(position) ?? position.createdMs } };
  }

  /**
   * Returns when the job was created by a time that has not lasted yet, if that is after the next period. This process
   * may exit meanwhile, so it stores that for its successor.
   */
  #createdMs({ nextMs }: Position): number | undefined {
    const { clock, creation } = this.#parts;
    const offsets = clock.isOnProbation ? [clock.offset, clock.reading.wall] : [clock.offset];
    return offsets.map((offset) => creation.correctedMs(offset)).find((timeMs) => timeMs > nextMs);
  }

  // ---- the table at the top of this file ----------------------------------------------------------------------------

  /** `runs` is roughly the number of recorded runs. */
  #repair(position: Position, runs: number): Choice {
    if (this.#isInFuture(position)) return this.#rewind(position);

    const realMs = this.#firstRealMs(position, runs);
    const rewoundFromMs = position.nextMs <= (position.rewoundFromMs ?? -Infinity) ? position.rewoundFromMs : undefined;
    if (position.nextMs < realMs) {
      const skipped = this.#after(realMs);
      const [first, last] = [position.nextMs, skipped.lastMs].map(formatTimeOfDay);
      const report =
        `the periods from ${first} to ${last} will not run, because a clock seems to have been behind; ` +
        "if the job has really missed them, run them by hand";
      return { position: { ...skipped, rewoundFromMs }, report };
    }

    const createdMs = this.#createdMs(position);
    return { position: { ...position, createdMs, rewoundFromMs, doubtedMs: this.#doubtedMs(position) } };
  }

  /** Returns the time before which no period must be made up, or -Infinity. */
  #firstRealMs(position: Position, runs: number): number {
    const { nextMs, createdMs, rewoundFromMs } = position;
    const { clock, creation, schedule, skipMissed } = this.#parts;
    const { periodMs } = schedule;
    const ifPast = (timeMs = Infinity): number => (timeMs <= clock.now() ? timeMs : -Infinity);

    // A job that gets there by running its periods one by one has no jump to skip.
    if (ifPast(rewoundFromMs) > nextMs) return rewoundFromMs as number;

    const correctedMs = Math.max(creation.correctedMs(clock.offset), ifPast(createdMs));
    if (correctedMs > nextMs) return ifPast(correctedMs);

    // The downtime has ended when a process came back. A job that is merely slow, or keeps failing, skips nothing.
    const backMs = Math.min(clock.startMs, this.#doubtedMs(position) ?? Infinity);
    const credibleMs = Math.max(CREDIBLE_PERIODS, CREDIBLE_PERIODS_PER_RUN * runs) * periodMs;
    return clock.isFake || skipMissed || backMs - nextMs <= credibleMs ? -Infinity : backMs - periodMs;
  }

  #rewind({ lastMs, rewoundFromMs = lastMs, doubtedMs = Infinity }: Position): Choice {
    const { clock, schedule } = this.#parts;
    // The periods that have begun during the wait still run, and so does the latest one that a probation has hidden.
    const hiddenMs = clock.now() - Math.min(SETTLE_MS, schedule.periodMs);
    const presentMs = Math.max(clock.startMs, Math.min(doubtedMs, hiddenMs));
    const report =
      `its last run is recorded for a time ${describeMs(lastMs - clock.now())} ahead of this machine's clock; ` +
      "the job continues from the present, so periods may run again";
    return { position: { ...this.#after(presentMs), rewoundFromMs: Math.max(rewoundFromMs, lastMs) }, report };
  }
}

/** Whether two optional times of day agree. A missing time counts as 0, so it differs from any recent time. */
function isSameTime(oneMs = 0, otherMs = 0): boolean {
  return Math.abs(oneMs - otherMs) <= TOLERANCE_MS;
}
