// Chooses the next period of a periodic job (`Clerk.every`), for the process that holds the job's lock. That is the
// period after the last recorded run, however long ago that was, unless there is evidence of a wrong clock:
//
//   evidence                                             response
//   The last run lies over two minutes in the future.    The job *rewinds* to the present, and remembers that run.
//   The time has then jumped up to the remembered run.   The job goes on from there, so that no downtime is lost.
//   The clock shows an impossible date, as at a boot.    The job waits two minutes for it to be set, and then rewinds.
//   Overdue periods lie before the job's creation.       The job skips them (creation.ts).
//   The next period has an impossible date.              The job skips to the call of `every`.

import { formatTimeOfDay, Internal } from "../../../runtime/index.js";
import { agree, describeMs, PROBATION_MS, type JobClock } from "./clock.js";
import type { JobCreation } from "./creation.js";
import { nextPeriod } from "./next-period.js";
import { NOTE_NAMES, readProgress, writeProgress, type Position, type Progress } from "./progress.js";
import type { JobReporter } from "./reporter.js";
import { isSameSchedule, type Schedule } from "./schedule.js";
import type { JobStore } from "./store.js";

/** The start of 2026. No job is older than kvraft. */
const EARLIEST_MS = 1_767_225_600_000;
/** No job is down for ten years, so this stops a clock that shows 2098. */
const MAX_DOWNTIME_MS = 3653 * 86_400_000;
const AWAIT_CLOCK_MS = 2000;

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

  /**
   * Reads the progress, chooses the next period, and stores the position if it has changed. `version` is that of the
   * stored progress. Resolves to null if the caller must plan again.
   */
  async plan(signal: AbortSignal): Promise<{ position: Position; version: number } | null> {
    const { store, schedule, clock, reporter } = this.#parts;
    const { version: readVersion, progress } = await readProgress(store, signal);
    const nowMs = clock.now();
    if (progress !== undefined && this.#awaitsClock(progress, nowMs)) {
      await store.runtime.clock.sleep(AWAIT_CLOCK_MS, signal);
      return null;
    }

    const found = progress === undefined ? this.#create(nowMs) : this.#resume(progress, nowMs);
    // After a small step back, a pause does less harm than running periods again.
    const isInFuture = found.lastMs > nowMs + PROBATION_MS;
    const { position, report } = isInFuture ? this.#rewind(found, nowMs) : this.#skip(found, nowMs);

    // A missing note counts as 0, so it differs from any recent time.
    const isStored =
      progress !== undefined &&
      isSameSchedule(schedule, progress.schedule) &&
      (progress.nextMs ?? found.nextMs) === position.nextMs &&
      NOTE_NAMES.every((name) => agree(position[name] ?? 0, progress[name] ?? 0));
    const version = isStored ? readVersion : await writeProgress(store, readVersion, schedule, position, signal);
    if (version === undefined) return null;

    if (report !== undefined) reporter.reportSkew(report);
    return { position, version };
  }

  /** Returns the period to run, once the next one of a planned position has begun. */
  dueMs({ nextMs }: Position): number {
    const { clock, schedule, skipMissed } = this.#parts;
    return skipMissed ? Math.max(nextMs, schedule.periodStart(clock.now())) : nextMs;
  }

  #create(nowMs: number): Position {
    const { clock, creation } = this.#parts;
    // A test's fake timers may have skipped periods between the call to `every` and this moment.
    const originMs = Math.floor(clock.isFake ? clock.startMs : nowMs);
    creation.origin = { at: originMs - clock.offset, timeMs: originMs };
    return { ...this.#after(originMs), originMs };
  }

  /** Returns where the stored progress leaves the job under this process's schedule. */
  #resume(progress: Progress, nowMs: number): Position {
    const { store, clock, creation, schedule } = this.#parts;
    const { lastMs, originMs, createdMs, rewoundFromMs } = progress;

    // A job that was created since this machine's boot had the same wall clock, as far as this process can tell. Only
    // the real runtime knows the time of the boot.
    if (creation.origin === undefined && originMs !== undefined && Math.max(originMs, lastMs) <= nowMs) {
      const isSinceBoot = nowMs - originMs <= (store.runtime[Internal.uptimeMs]?.() ?? 0);
      if (isSinceBoot) creation.origin = { at: originMs - clock.offset, timeMs: originMs };
    }
    return { lastMs, nextMs: nextPeriod(schedule, progress, nowMs), originMs, createdMs, rewoundFromMs };
  }

  /** Returns the position in which the period that contains `timeMs` is the last one done. */
  #after(timeMs: number): Position {
    const { schedule } = this.#parts;
    return { lastMs: schedule.periodStart(timeMs), nextMs: schedule.periodAfter(timeMs) };
  }

  /** Whether the job's time is impossible, unlike that of its last run, and may yet be corrected. */
  #awaitsClock({ lastMs }: Progress, nowMs: number): boolean {
    const { isFake, isOnProbation, startMs } = this.#parts.clock;
    return !isFake && nowMs < EARLIEST_MS && lastMs >= EARLIEST_MS && (isOnProbation || nowMs < startMs + PROBATION_MS);
  }

  #rewind({ lastMs, rewoundFromMs = lastMs }: Position, nowMs: number): Choice {
    // The periods that a probation has hidden still run.
    const presentMs = Math.max(this.#parts.clock.startMs, nowMs - PROBATION_MS);
    const report =
      `its last run is recorded for a time ${describeMs(lastMs - nowMs)} ahead of this machine's clock; ` +
      "the job continues from the present, so periods may run again";
    return { position: { ...this.#after(presentMs), rewoundFromMs: Math.max(rewoundFromMs, lastMs) }, report };
  }

  /** Skips the periods that only a wrong clock makes overdue, and otherwise just updates the notes. */
  #skip(position: Position, nowMs: number): Choice {
    const { clock, creation } = this.#parts;
    const { nextMs } = position;
    // A job that has got to the remembered run one period at a time forgets it.
    const rewoundFromMs = nextMs <= (position.rewoundFromMs ?? -Infinity) ? position.rewoundFromMs : undefined;

    const realMs = this.#firstRealMs(position, nowMs);
    if (nextMs < realMs) {
      const skipped = this.#after(realMs);
      const [first, last] = [nextMs, skipped.lastMs].map(formatTimeOfDay);
      const report =
        `the periods from ${first} to ${last} will not run, because a clock has been wrong; ` +
        "if the job has really missed them, run them by hand";
      return { position: { ...skipped, rewoundFromMs }, report };
    }

    // This process may exit during a probation, so it stores what the jump implies for its successor.
    const createdMs = clock.isOnProbation ? creation.correctedMs(clock.reading.wall) : -Infinity;
    return { position: { ...position, rewoundFromMs, createdMs: createdMs > nextMs ? createdMs : undefined } };
  }

  /** Returns the time before which no period must be made up, or -Infinity. */
  #firstRealMs({ nextMs, createdMs, rewoundFromMs }: Position, nowMs: number): number {
    const { clock, creation, schedule, skipMissed } = this.#parts;
    const ifPast = (timeMs = Infinity): number => (timeMs <= nowMs ? timeMs : -Infinity);
    // The remembered run is repeated only if the job gets to it on time, and not by a jump.
    const hasJumpedUp = ifPast(rewoundFromMs) > nextMs || (rewoundFromMs === nextMs && nextMs < nowMs - PROBATION_MS);
    if (hasJumpedUp) return (rewoundFromMs as number) + 1;

    const correctedMs = Math.max(creation.correctedMs(clock.offset), ifPast(createdMs));
    if (correctedMs > nextMs) return ifPast(correctedMs);

    // If the process's own date is early too, as in a simulation, only the length of the downtime counts.
    const { startMs } = clock;
    const isImpossible = nextMs < startMs - MAX_DOWNTIME_MS || (nextMs < EARLIEST_MS && startMs >= EARLIEST_MS);
    return isImpossible && !clock.isFake && !skipMissed ? schedule.periodStart(startMs) - 1 : -Infinity;
  }
}
