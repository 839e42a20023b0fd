// Shrinks a failed seed of `simulateStore`: it runs the test again with subsets of the faults that `chaos` has
// injected.

import { ddmin } from "../sim/internal.js";
import { chaosFaultsOf, codeOf, throwSiteOf, type Run } from "./run.js";

/** The search is bounded by counts and not by time, so that a seed always shrinks to the same faults. */
const MAX_RUNS = 200;
const MAX_EVENTS = 2_000_000;
/** This many of the latest faults are tried alone. */
const MAX_SINGLE_FAULTS = 32;

export interface Shrunk {
  readonly run: Run;
  /** Whether the failure goes away if any one of the run's faults is left out. */
  readonly isMinimal: boolean;
}

/**
 * Searches for the fewest faults with which the test fails in the same way. That means the same code from the same
 * line, because a message usually holds values that change with the faults.
 */
export async function shrink(failed: Run, runWith: (faults: readonly number[]) => Promise<Run>): Promise<Shrunk> {
  const tried = new Set<string>();
  let events = 0;
  let isOver = false;
  let best = failed;
  const stillFails = async (kept: readonly number[]): Promise<boolean> => {
    if (tried.has(kept.join())) return false;
    isOver = tried.size >= MAX_RUNS || events >= MAX_EVENTS;
    if (isOver) return false;
    tried.add(kept.join());
    const run = await runWith(kept.toSorted((a, b) => a - b));
    events += run.report.events;
    if (failsAlike(run, failed)) best = run;
    return best === run;
  };
  const latestFirst = chaosFaultsOf(failed).reverse();
  // Single faults come first: leaving out one fault shifts all that follows, so a gradual search often keeps faults
  // that matter only for the timing.
  const singles = latestFirst.slice(0, MAX_SINGLE_FAULTS).map((fault) => [fault]);
  for (const kept of [[], ...singles]) if (await stillFails(kept)) return { run: best, isMinimal: true };
  await ddmin(latestFirst, stillFails, () => isOver);
  return { run: best, isMinimal: !isOver };
}

function failsAlike(run: Run, other: Run): boolean {
  return run.failure !== undefined && codeOf(run) === codeOf(other) && throwSiteOf(run) === throwSiteOf(other);
}
