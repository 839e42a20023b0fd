// Warns if a simulation has no time limit and seems stuck. Heartbeats and retries keep setting timers, so such a run
// never ends in a deadlock. The check sets no timer and draws no random number, so it does not change the run.

import { Internal, visibleLine, warnOutsideRun, type WaitReporter } from "../runtime/index.js";
import { listRefusals, listUnder } from "./errors.js";

const STALL_MS = 600_000;
const MIN_CHECK_INTERVAL_MS = 1000;

export function longestWaitMs(reporters: Iterable<WaitReporter>): number {
  return [...reporters].reduce((longest, reporter) => Math.max(longest, reporter[Internal.waitedMs]?.() ?? 0), 0);
}

/** Describes the last calls that a simulated network could not serve. */
export function refusalsOf(reporters: Iterable<WaitReporter>): string[] {
  return [...reporters].flatMap((reporter) => reporter[Internal.refusals]?.() ?? []);
}

/** Returns a function to call between events. It warns at most once. */
export function stallCheck(seed: number, reporters: Iterable<WaitReporter>): (nowMs: number) => void {
  let nextCheckMs = STALL_MS;
  return (nowMs) => {
    if (nowMs < nextCheckMs) return;
    const leftMs = STALL_MS - longestWaitMs(reporters);
    nextCheckMs = leftMs > 0 ? nowMs + Math.max(leftMs, MIN_CHECK_INTERVAL_MS) : Infinity;
    if (leftMs > 0) return;
    const oldestFirst = [...reporters].sort((a, b) => longestWaitMs([b]) - longestWaitMs([a]));
    const waiting = oldestFirst.flatMap((reporter) => reporter()).map(visibleLine);
    const lists = listUnder("\nWaiting:", waiting) + listRefusals(refusalsOf(oldestFirst).map(visibleLine));
    warnOutsideRun([
      `seed ${seed}: a call has had no answer for ten virtual minutes, so this run may never end. ` +
        "Pass limitMs to simulate to end it, or limitMs: Infinity if the wait is intended.",
      ...lists.split("\n").slice(1),
    ]);
  };
}
