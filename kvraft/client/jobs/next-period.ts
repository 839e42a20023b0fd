// Finds the first period that a periodic job (`Clerk.every`) has not done, also if the program's schedule differs from
// the stored one. Two rules then apply, which compare the schedules' *intervals*, their shortest times between runs:
//
// - A run that has only moved is neither lost nor repeated. If an hourly job last ran at 9:00, an offset of 10 minutes
//   moves the next run to 10:10, and an offset of 50 minutes moves it to 9:50. A daily calendar goes on with the date
//   after its last run. A job that has never run takes the first new time after its creation.
// - A shorter interval does not apply to the past. If a daily job becomes hourly at 9:30, it next runs at 10:00. If it
//   had missed its daily run, it first catches up with a single run, for 9:00.

import { localDateOf } from "../../../runtime/cron.js";
import { calendarOf } from "./calendar.js";
import { hasRun, type Progress } from "./progress.js";
import { fixedScheduleOf, isSameSchedule, type Schedule, type StoredSchedule } from "./schedule.js";

const DAY_MS = 86_400_000;
/** A calendar's interval is sampled over this many periods, which get past a night or a weekend. */
const SAMPLED_PERIODS = 16;

/** Summer time and the months make a calendar's periods vary, but by less than a quarter. */
const isAbout = (oneMs: number, otherMs: number): boolean => Math.abs(oneMs - otherMs) < otherMs / 4;

export function nextPeriod(schedule: Schedule, progress: Progress, nowMs: number): number {
  const { lastMs } = progress;
  if (isSameSchedule(schedule, progress.schedule)) return progress.nextMs ?? schedule.periodAfter(lastMs);

  const old = parseStored(progress.schedule);
  const firstMs = hasRun(progress)
    ? firstAfterRun(schedule, old, lastMs)
    : schedule.periodAfter(progress.originMs as number);

  if (old === undefined) {
    // If the last run does not fit this schedule, the unknown one was another. The job then makes up only one period.
    const isChanged = schedule.periodStart(lastMs) !== lastMs;
    return isChanged ? Math.max(firstMs, schedule.periodStart(nowMs)) : firstMs;
  }

  const newMs = intervalOf(schedule, lastMs);
  const oldMs = intervalOf(old, lastMs);
  const hasCalendar = (zoneOf(schedule) ?? zoneOf(old)) !== undefined;
  if (newMs >= oldMs || (hasCalendar && isAbout(newMs, oldMs))) return firstMs;

  const hasMissed = (progress.nextMs ?? old.periodAfter(lastMs)) <= nowMs;
  return Math.max(firstMs, hasMissed ? schedule.periodStart(nowMs) : schedule.periodAfter(nowMs));
}

/** Returns the first period after the run for `lastMs` that is not merely that run at its new time. */
function firstAfterRun(schedule: Schedule, old: Schedule | undefined, lastMs: number): number {
  let firstMs = schedule.periodAfter(lastMs);
  const hasMoved = schedule.periodStart(lastMs) !== lastMs;
  if (!hasMoved) return firstMs;

  const intervalMs = Math.min(intervalOf(schedule, lastMs), intervalOf(old ?? schedule, lastMs));
  const newZone = zoneOf(schedule) ?? zoneOf(old);
  if (newZone === undefined || !isAbout(intervalMs, DAY_MS)) return schedule.periodAfter(lastMs + intervalMs / 2);

  const lastDate = localDateOf(lastMs, zoneOf(old) ?? newZone);
  while (localDateOf(firstMs, newZone) <= lastDate) firstMs = schedule.periodAfter(firstMs);
  return firstMs;
}

/** Returns the length of the shortest of the periods that follow `timeMs`. */
function intervalOf(schedule: Schedule, timeMs: number): number {
  let shortestMs = Infinity;
  let startMs = schedule.periodAfter(timeMs);
  for (let i = 0; i < SAMPLED_PERIODS; i++) {
    const endMs = schedule.periodAfter(startMs);
    shortestMs = Math.min(shortestMs, endMs - startMs);
    startMs = endMs;
  }
  return shortestMs;
}

function parseStored(stored: StoredSchedule | undefined): Schedule | undefined {
  if (stored === undefined) return undefined;
  try {
    return "cron" in stored ? calendarOf(stored) : fixedScheduleOf(stored.periodMs, stored.offsetMs);
  } catch {
    // Another release may accept other expressions and zones.
    return undefined;
  }
}

function zoneOf(schedule: Schedule | undefined): string | undefined {
  return schedule !== undefined && "timeZone" in schedule.stored ? schedule.stored.timeZone : undefined;
}
