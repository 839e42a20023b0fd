// Finds the first period that a periodic job (`Clerk.every`) has not done, also if the program's schedule differs from
// the stored one. Two rules then apply:
//
// - A run that has only moved is neither lost nor repeated. If an hourly job last ran at 9:00, an offset of 10 minutes
//   moves the next run to 10:10, and an offset of 50 minutes moves it to 9:50. A daily calendar goes on with the day
//   after its last run. A job that has never run takes the first new time after its creation.
// - A shorter period does not apply to the past. If a daily job becomes hourly at 9:30, it next runs at 10:00. If it
//   had missed its daily run, it first catches up with a single run, for 9:00.

import { calendarOf } from "./calendar.js";
import { hasRun, type Progress } from "./progress.js";
import { isSameSchedule, periodLength, type Schedule } from "./schedule.js";

const DAY_MS = 86_400_000;

/** Summer time and the months make a calendar's periods vary, but by less than a quarter. */
const isAbout = (oneMs: number, otherMs: number): boolean => Math.abs(oneMs - otherMs) < otherMs / 4;

export function nextPeriod(schedule: Schedule, progress: Progress, nowMs: number): number {
  const { lastMs, schedule: old } = progress;
  if (isSameSchedule(schedule, old)) return progress.nextMs ?? schedule.periodAfter(lastMs);

  // If the stored schedule is unknown, but the last run fits this one, it is taken to be the same.
  const oldLengthMs = oldLengthOf(progress);
  if (oldLengthMs === undefined && schedule.periodStart(lastMs) === lastMs) return schedule.periodAfter(lastMs);

  const newLengthMs = periodLength(schedule, lastMs + (oldLengthMs ?? 0) / 2);
  const shorterMs = Math.min(oldLengthMs ?? Infinity, newLengthMs);
  const calendar = [schedule.stored, oldLengthMs === undefined ? undefined : old].find(
    (each) => each !== undefined && "cron" in each,
  );
  const isDaily = calendar !== undefined && isAbout(shorterMs, DAY_MS);
  const coveredMs = isDaily ? endOfDay(lastMs, calendar.timeZone) : lastMs + shorterMs / 2;
  const firstMs = schedule.periodAfter(hasRun(progress) ? coveredMs : (progress.originMs as number));

  // After an unknown schedule, the job catches up on the current period only.
  if (oldLengthMs === undefined) return Math.max(firstMs, schedule.periodStart(nowMs));
  if (newLengthMs >= oldLengthMs || (calendar !== undefined && isAbout(newLengthMs, oldLengthMs))) return firstMs;

  const hasMissed = (progress.nextMs ?? lastMs + oldLengthMs) <= nowMs;
  return Math.max(firstMs, hasMissed ? schedule.periodStart(nowMs) : schedule.periodAfter(nowMs));
}

/** Returns the length of the last period under the stored schedule, if that is known. */
function oldLengthOf({ lastMs, schedule }: Progress): number | undefined {
  if (schedule === undefined) return undefined;
  if ("periodMs" in schedule) return schedule.periodMs;
  try {
    return periodLength(calendarOf(schedule), lastMs);
  } catch {
    // Another release may accept other expressions and zones.
    return undefined;
  }
}

/** Returns the last millisecond of the day that contains `timeMs`. */
function endOfDay(timeMs: number, timeZone: string): number {
  return calendarOf({ cron: "@daily", timeZone }).periodAfter(timeMs) - 1;
}
