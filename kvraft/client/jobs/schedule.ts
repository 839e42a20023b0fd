// The stored progress of a periodic job (`Clerk.every`), and the choice of its next period. The progress is in two keys
// under the job's prefix.
//
// A job's periods start at the multiples of `periodMs` since the Unix epoch, plus `offsetMs`.
//
// `.last` holds the start of the last period that is done, as a decimal number. `.schedule` adds the period and the
// offset, and repeats that number. Early releases stored only `.last`, so in their data `.schedule` may be missing, or
// have another number.
//
// A program may start a job with another schedule than the stored one:
//
// - After a change of `offsetMs`, the next run is the one nearest to its old time. If an hourly job last ran at 9:00,
//   an offset of 10 minutes moves the next run to 10:10, and an offset of 50 minutes moves it to 9:50. A job that has
//   never run takes the first such time after its creation.
// - A shorter period does not apply to the past. If a daily job becomes hourly at 9:30, it next runs at 10:00. If it
//   had missed its daily run, it first catches up with a single run, for 9:00.

import type { TxnOp } from "../transactions/compare.js";
import { fieldsOf, isStoreFull, isTime, type JobStore } from "./store.js";

export interface Schedule {
  readonly periodMs: number;
  readonly offsetMs: number;
}

/** What `.schedule` records to repair the work of wrong clocks (planner.ts). All are times on the job's clock. */
export interface ClockNotes {
  /** When the job was created, by its creator's clock. A repair drops it. */
  readonly originMs?: number | undefined;
  /** When the job was created, by a later time that has not lasted yet. */
  readonly createdMs?: number | undefined;
  /** The last period that was done when the job went back to an earlier time. */
  readonly rewoundFromMs?: number | undefined;
  /** When a process began to wait for the time to last. */
  readonly doubtedMs?: number | undefined;
}

export const NOTE_NAMES = ["originMs", "createdMs", "rewoundFromMs", "doubtedMs"] as const;

export interface Progress {
  /** The version of `.last`, or 0 if the key is absent. */
  readonly version: number;
  /** The start of the last period that is done. It is undefined for a new job. */
  readonly lastMs: number | undefined;
  /** The schedule under which `lastMs` was written, if that is known. */
  readonly schedule: Schedule | undefined;
  /**
   * The start of the next period under the stored schedule. It is undefined if `lastMs` was stored without `.schedule`.
   */
  readonly nextMs: number | undefined;
  readonly notes: ClockNotes;
}

/** A job's progress without its schedule. The fields mean the same as in `Progress`. */
export interface Position extends ClockNotes {
  readonly lastMs: number;
  readonly nextMs: number;
}

/** Whether a period has run since the job's creation. The period that contains the creation only counts as done. */
export function hasRun(lastMs: number, { originMs = -Infinity }: ClockNotes): boolean {
  return lastMs > originMs;
}

/** Returns the start of the period that contains `timeMs`. */
export function periodStart({ periodMs, offsetMs }: Schedule, timeMs: number): number {
  return Math.floor((timeMs - offsetMs) / periodMs) * periodMs + offsetMs;
}

export function isSameSchedule(one: Schedule, other: Schedule | undefined): boolean {
  return one.periodMs === other?.periodMs && (one.offsetMs - other.offsetMs) % one.periodMs === 0;
}

/**
 * Returns the start of the first period to run under `schedule`, which may differ from the stored one. It is not for a
 * new job, so the caller passes `stored.lastMs` again, as a number that cannot be undefined.
 */
export function nextPeriod(schedule: Schedule, lastMs: number, stored: Progress, nowMs: number): number {
  const { periodMs } = schedule;
  const old = stored.schedule;
  const after = (timeMs: number): number => periodStart(schedule, timeMs) + periodMs;
  if (isSameSchedule(schedule, old)) return stored.nextMs ?? after(lastMs);

  // The schedule has changed or is unknown. The next run must be over half a period after the last one. Otherwise an
  // hourly job that ran at 9:00, and now has an offset of 10 minutes, would run again at 9:10.
  const shorterPeriodMs = Math.min(periodMs, old?.periodMs ?? periodMs);
  const first = after(hasRun(lastMs, stored.notes) ? lastMs + shorterPeriodMs / 2 : (stored.notes.originMs as number));

  if (old === undefined) {
    // The old schedule is unknown, because `.last` was stored without it. If that time is no start of a
    // period under this schedule, the schedule must have changed, and the job catches up on the current period only.
    const isChanged = periodStart(schedule, lastMs) !== lastMs;
    return isChanged ? Math.max(first, periodStart(schedule, nowMs)) : first;
  }
  if (periodMs >= old.periodMs) return first;

  // The job's period was shortened. The shorter periods are not run retroactively: one run covers all that the old
  // schedule missed.
  const oldNextMs = stored.nextMs ?? lastMs + old.periodMs;
  const hasMissed = oldNextMs <= nowMs;
  return Math.max(first, hasMissed ? periodStart(schedule, nowMs) : after(nowMs));
}

export async function readProgress({ clerk, prefix }: JobStore, signal: AbortSignal): Promise<Progress> {
  const [last, scheduleEntry] = await Promise.all([
    clerk.entry(`${prefix}.last`, { signal }),
    clerk.entry(`${prefix}.schedule`, { signal }),
  ]);
  const lastMs = typeof last?.value === "string" && /^-?\d+$/.test(last.value) ? Number(last.value) : undefined;
  const fields = fieldsOf(scheduleEntry);
  const { periodMs, offsetMs, nextMs, lastMs: repeatedLastMs } = fields;
  const schedule = isTime(periodMs) && periodMs > 0 && isTime(offsetMs) ? { periodMs, offsetMs } : undefined;
  const version = last?.version ?? 0;

  if (!isTime(lastMs)) return { version, lastMs: undefined, schedule: undefined, nextMs: undefined, notes: {} };
  if (repeatedLastMs === lastMs && isTime(nextMs)) {
    const notes = NOTE_NAMES.filter((name) => isTime(fields[name])).map((name) => [name, fields[name]]);
    return { version, lastMs, schedule, nextMs, notes: Object.fromEntries(notes) as ClockNotes };
  }

  // `.last` was stored without `.schedule`. The stored schedule is taken to be still in
  // use if `lastMs` is the start of one of its periods.
  const isUnchanged = schedule !== undefined && periodStart(schedule, lastMs) === lastMs;
  return { version, lastMs, schedule: isUnchanged ? schedule : undefined, nextMs: undefined, notes: {} };
}

/** Stores the progress, unless `.last` has changed since it had this version. Returns its new version, or undefined. */
export async function writeProgress(
  { clerk, prefix }: JobStore,
  version: number,
  progress: Schedule & Position,
  signal: AbortSignal,
): Promise<number | undefined> {
  const write = async (...ops: TxnOp[]): Promise<number | undefined> => {
    const { results } = await clerk.compare([[`${prefix}.last`, "version", "=", version]], ops, [], { signal });
    // The first operation puts `.last`, and returns its new version. If the comparison failed, there are no results.
    return results[0] as number | undefined;
  };

  const last: TxnOp = ["put", `${prefix}.last`, String(progress.lastMs)];
  try {
    return await write(last, ["put", `${prefix}.schedule`, JSON.stringify(progress)]);
  } catch (error) {
    if (!isStoreFull(error)) throw error;
    // The store has no room for `.schedule`. Write `.last` alone, which the job cannot do without.
    return write(last);
  }
}
