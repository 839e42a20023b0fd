// Suspends and wrong wall clocks: their format in a plan, and their generation from a seed. cluster/clock-faults.ts
// injects the faults, and workload/clock-check.ts runs the checks.

import {
  requiredFields,
  boolean,
  forkRandom,
  integer,
  listOf,
  oneOf,
  SeededRandom,
  type Random,
} from "../../../runtime/index.js";
import { chance, pick } from "./random.js";
import { ms, type Of } from "./shape.js";

const HOUR_MS = 3_600_000;
export const MAX_CLOCK_ERROR_MS = 365 * 24 * HOUR_MS;
/** The fraction of the seeds that have a clock plan. */
const SHARE = 0.3;
/** The folder of the keys that a check writes. */
export const CLOCK_FOLDER = "deadlines";

/** How far a wall clock is ahead. */
const errorMs = integer(-MAX_CLOCK_ERROR_MS, MAX_CLOCK_ERROR_MS);

/** A fault among the run's other faults: a wrong wall clock, or without `errorMs` a suspend. */
const clockFault = requiredFields({ atMs: ms, forMs: ms, hitsAll: boolean }, { errorMs });
export type ClockFault = Of<typeof clockFault>;

/**
 * A check after the run's faults have ended: wall clocks are wrong for a while, and then all machines stop for `gapMs`.
 */
const clockCheck = requiredFields({
  errorMs,
  hitsAll: boolean,
  /** Whether the nodes start with the wrong clocks. Otherwise those are set while the nodes run. */
  isAtStart: boolean,
  gap: oneOf(["outage", "suspend"]),
  gapMs: ms,
});
export type ClockCheck = Of<typeof clockCheck>;

export const clockPlan = requiredFields({
  /** The machine that is hit unless `hitsAll` is set, modulo the number of machines. */
  machine: integer(),
  faults: listOf(clockFault, "clock faults"),
  checks: listOf(clockCheck, "clock checks"),
});
export type ClockPlan = Of<typeof clockPlan>;

/** Returns the clock plan of a seed, if it has one. Its faults end within `withinMs`. */
export function generateClocks(seed: number, withinMs: number): ClockPlan | undefined {
  const random = forkRandom(new SeededRandom(seed), "clocks");
  if (!chance(random, SHARE)) return undefined;
  const faults = Array.from({ length: random.int(1, 3) }, (): ClockFault => {
    const atMs = random.int(0, Math.floor(withinMs * 0.8));
    const span = { atMs, forMs: Math.min(random.int(200, 3000), withinMs - atMs), hitsAll: chance(random, 0.3) };
    return chance(random, 0.5) ? span : { ...span, errorMs: generateError(random) };
  });
  const check: ClockCheck = {
    errorMs: generateError(random),
    hitsAll: chance(random, 0.7),
    isAtStart: chance(random, 0.5),
    gap: pick(random, ["outage", "suspend"]),
    gapMs: random.int(1500, 2500),
  };
  return { machine: random.int(0, 63), faults, checks: [check] };
}

function generateError(random: Random): number {
  return pick(random, [-1, -1, 1]) * pick(random, [30_000, HOUR_MS, MAX_CLOCK_ERROR_MS]);
}

export function describeClockFault({ errorMs: byMs, hitsAll }: ClockFault | ClockCheck): string {
  if (byMs === undefined) return `${hitsAll ? "all machines" : "one machine"} suspended`;
  return `${hitsAll ? "all clocks" : "one clock"} ${Math.abs(byMs) / 1000} s ${byMs < 0 ? "behind" : "ahead"}`;
}

export function describeClockCheck(check: ClockCheck): string {
  const when = check.isAtStart ? "at a start" : "in a run";
  return `${describeClockFault(check)} ${when} and ${check.gapMs} ms of ${check.gap}`;
}

/** Returns the part of a plan's summary that describes its clocks. */
export function describeClocks(clocks: ClockPlan | undefined): string[] {
  if (clocks === undefined) return [];
  const parts = [...clocks.faults.map(describeClockFault), ...clocks.checks.map(describeClockCheck)];
  return [`clocks: ${parts.join(", ") || "right"}`];
}
