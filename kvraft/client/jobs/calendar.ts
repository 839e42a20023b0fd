// The schedule of a periodic job (`Clerk.every`) that is given as a cron expression. A period starts at each match.

import { isTimeZone, parseCron, type CronMatches } from "../../../runtime/cron.js";
import { checkOptions, mustBe } from "../../../runtime/index.js";
import type { CronSchedule, Schedule } from "./schedule.js";

/**
 * An expression must match before 1970 and after this time, near 2900. A single date does not, nor does 30 February.
 */
const FAR_FUTURE_MS = 930 * 365 * 86_400_000;

/** @throws InvalidArgumentError if the expression or the zone is invalid, or if the expression ends. */
export function calendarOf(given: CronSchedule): Schedule {
  checkOptions("the schedule of every", given, ["cron", "timeZone"]);
  const { cron, timeZone = "UTC" } = given;
  if (!isTimeZone(timeZone)) throw mustBe("timeZone", 'an IANA name such as "Europe/Berlin"', timeZone);

  const { before, after } = matchesOf(cron, timeZone);
  if (Number.isNaN(before(0)) || Number.isNaN(after(FAR_FUTURE_MS))) {
    throw mustBe("cron", "an expression that keeps matching, with no year and no day such as 30 February", cron);
  }
  return { stored: { cron, timeZone }, periodStart: (timeMs) => before(timeMs + 1), periodAfter: after };
}

function matchesOf(cron: string, timeZone: string): CronMatches {
  const expected = 'an expression such as "0 3 * * *"';
  if (typeof cron !== "string") throw mustBe("cron", expected, cron);
  try {
    return parseCron(cron, timeZone);
  } catch (error) {
    throw mustBe("cron", `${expected} (${(error as Error).message.replace(/^\w+: |\.$/g, "")})`, cron);
  }
}
