// The schedule of a periodic job (`Clerk.every`), which divides time into periods: fixed ones, or those between the
// matches of a cron expression (calendar.ts).

import { isCount, mustBe } from "../../../runtime/index.js";

/** A schedule of `Clerk.every` that follows the calendar. */
export interface CronSchedule {
  /** Minute, hour, day of the month, month and day of the week, as in `"0 3 * * MON"`. Seconds may come first. */
  readonly cron: string;
  /** An IANA name, such as `"Europe/Berlin"`. Default: `"UTC"`, whatever the zone of the process is. */
  readonly timeZone?: string;
}

/** Periods that start at the multiples of `periodMs` since the Unix epoch, plus `offsetMs`. */
export interface FixedPeriods {
  readonly periodMs: number;
  readonly offsetMs: number;
}

/** A schedule as a job's progress records it. */
export type StoredSchedule = FixedPeriods | Required<CronSchedule>;

export interface Schedule {
  readonly stored: StoredSchedule;
  /** Returns the start of the period that contains `timeMs`. */
  periodStart(timeMs: number): number;
  /** Returns the start of the first period after `timeMs`. */
  periodAfter(timeMs: number): number;
}

/** @throws InvalidArgumentError */
export function fixedScheduleOf(periodMs: number, offsetMs = 0): Schedule {
  checkMilliseconds("periodMs", periodMs, 1);
  checkMilliseconds("offsetMs", offsetMs, 0);
  const periodStart = (timeMs: number): number => Math.floor((timeMs - offsetMs) / periodMs) * periodMs + offsetMs;
  return { stored: { periodMs, offsetMs }, periodStart, periodAfter: (timeMs) => periodStart(timeMs) + periodMs };
}

function checkMilliseconds(name: string, value: number, min: number): void {
  if (!isCount(value) || value < min) throw mustBe(name, `an integer of at least ${min} (milliseconds)`, value);
}

export function isSameSchedule({ stored: one }: Schedule, other: StoredSchedule | undefined): boolean {
  if (other === undefined) return false;
  if ("cron" in one) return "cron" in other && one.cron === other.cron && one.timeZone === other.timeZone;
  return "periodMs" in other && one.periodMs === other.periodMs && (one.offsetMs - other.offsetMs) % one.periodMs === 0;
}
