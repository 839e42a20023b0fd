// Cron expressions and time zones, on croner and Intl. No result depends on the current time, so deterministic code may
// call these functions.

import type * as Croner from "croner";

/** The times at which a cron expression matches. Both functions exclude `timeMs`, and return NaN if there is none. */
export interface CronMatches {
  before(timeMs: number): number;
  after(timeMs: number): number;
}

/** Loads croner at the first expression, so that other programs start no slower. The bundler inlines this call. */
function loadCroner(): typeof Croner {
  return process.getBuiltinModule("node:module").createRequire(import.meta.url)("croner") as typeof Croner;
}

/** @throws croner's error if the expression is invalid. */
export function parseCron(expression: string, timezone: string): CronMatches {
  const { Cron } = loadCroner();
  // Without a function, croner starts no timer. By its default rule, summer time would skip or repeat "30 2,14".
  const cron = new Cron(expression, { timezone, fixedTimeRule: "no-wildcard" });
  return { before: (timeMs) => askCroner(cron, "before", timeMs), after: (timeMs) => askCroner(cron, "after", timeMs) };
}

/**
 * Returns the nearest match on one side of `timeMs`. croner reads the current date here, but does not use it. So a
 * strict simulation exempts this function, by its name (sim/globals/stubs.ts).
 */
function askCroner(cron: Croner.Cron, side: keyof CronMatches, timeMs: number): number {
  const date = new Date(Math.floor(timeMs));
  const match = side === "after" ? cron.nextRun(date) : cron.previousRuns(1, date)[0];
  return match?.getTime() ?? Number.NaN;
}

export function isTimeZone(timeZone: string): boolean {
  try {
    return typeof timeZone === "string" && Boolean(new Intl.DateTimeFormat("en", { timeZone }));
  } catch {
    return false;
  }
}

/** Returns the local date at `timeMs`, as a number that can be compared across zones. */
export function localDateOf(timeMs: number, timeZone: string): number {
  return Date.parse(`${new Date(timeMs).toLocaleDateString("en-US", { timeZone })} UTC`);
}
