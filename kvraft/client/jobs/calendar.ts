// The schedule of a periodic job (`Clerk.every`) that is given as a cron expression. A period starts at each match.

import type * as Croner from "croner";

import { checkOptions, mustBe } from "../../../runtime/index.js";
import type { CronSchedule, Schedule } from "./schedule.js";

/** An expression must match before 1970 and after this time. A single date does not, nor does 30 February. */
const FAR_FUTURE_MS = Date.UTC(2900, 0, 1);

/** Loads croner at the first calendar, so that other programs start no slower. The bundler inlines this call. */
function loadCroner(): typeof Croner {
  return process.getBuiltinModule("node:module").createRequire(import.meta.url)("croner") as typeof Croner;
}

/** @throws InvalidArgumentError if the expression or the zone is invalid, or if the expression ends. */
export function calendarOf(given: CronSchedule): Schedule {
  checkOptions("the schedule of every", given, ["cron", "timeZone"]);
  const { cron, timeZone = "UTC" } = given;
  if (!isTimeZone(timeZone)) throw mustBe("timeZone", 'an IANA name such as "Europe/Berlin"', timeZone);
  const matches = parse(cron, timeZone);

  const periodAfter = (timeMs: number): number => askCroner(matches, "after", timeMs);
  const periodStart = (timeMs: number): number => askCroner(matches, "before", timeMs + 1);
  if (Number.isNaN(periodStart(0)) || Number.isNaN(periodAfter(FAR_FUTURE_MS))) {
    throw mustBe("cron", "an expression that keeps matching, with no year and no day such as 30 February", cron);
  }
  return { stored: { cron, timeZone }, periodStart, periodAfter };
}

function parse(cron: string, timezone: string): Croner.Cron {
  const expected = 'an expression such as "0 3 * * *"';
  if (typeof cron !== "string") throw mustBe("cron", expected, cron);
  const { Cron } = loadCroner();
  try {
    // Without a function, croner starts no timer. By its default rule, summer time would skip or repeat "30 2,14".
    return new Cron(cron, { timezone, fixedTimeRule: "no-wildcard" });
  } catch (error) {
    throw mustBe("cron", `${expected} (${(error as Error).message.replace(/^\w+: |\.$/g, "")})`, cron);
  }
}

/**
 * Returns the nearest match on one side of `timeMs`, or NaN. croner reads the current date here, but does not use it.
 * So a strict simulation exempts this function, by its name (sim/globals/stubs.ts).
 */
function askCroner(matches: Croner.Cron, side: "before" | "after", timeMs: number): number {
  const date = new Date(Math.floor(timeMs));
  const match = side === "after" ? matches.nextRun(date) : matches.previousRuns(1, date)[0];
  return match?.getTime() ?? Number.NaN;
}

function isTimeZone(timeZone: string): boolean {
  try {
    return typeof timeZone === "string" && Boolean(new Intl.DateTimeFormat("en", { timeZone }));
  } catch {
    return false;
  }
}
