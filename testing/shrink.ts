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
 * Searches for the fewest faults with which the test fails in the same way. That means the same code from the same line, because
 * a message usually holds values that change with the faults.
 */
export async function shrink(failed: Run, runWith: (faults: readonly number[]) => Promise<Run>): Promise<Shrunk> {
  const faults = chaosFaultsOf(failed);
  const tried = new Set<string>();
  let events = 0;
  let best = failed;
  const search = candidates(faults);
  let next = search.next();
  while (!next.done) {
    const kept = next.value;
    if (tried.has(kept.join())) {
      next = search.next(false);
      continue;
    }
    if (tried.size >= MAX_RUNS || events >= MAX_EVENTS) return { run: best, isMinimal: false };
    tried.add(kept.join());
    const run = await runWith(kept.toSorted((a, b) => a - b));
    events += run.report.events;
    if (failsAlike(run, failed)) best = run;
    next = search.next(best === run);
  }
  return { run: best, isMinimal: true };
}

/**
 * Yields subsets of the faults, and is told whether each still fails. Single faults come first: leaving out one fault shifts all
 * that follows, so a gradual search often keeps faults that matter only for the timing. Then delta debugging leaves out ever
 * smaller groups.
 */
function* candidates(all: readonly number[]): Generator<readonly number[], void, boolean> {
  if (yield []) return;
  for (const fault of all.slice(-MAX_SINGLE_FAULTS).reverse()) if (yield [fault]) return;
  let faults = all;
  let groupSize = faults.length;
  let hasShrunk = false;
  while (groupSize > 1 || hasShrunk) {
    groupSize = Math.ceil(Math.min(groupSize, faults.length) / 2);
    hasShrunk = false;
    for (let end = faults.length; end > 0; end -= groupSize) {
      const kept = [...faults.slice(0, Math.max(0, end - groupSize)), ...faults.slice(end)];
      if (!(yield kept)) continue;
      faults = kept;
      hasShrunk = true;
    }
  }
}

function failsAlike(run: Run, other: Run): boolean {
  return run.failure !== undefined && codeOf(run) === codeOf(other) && throwSiteOf(run) === throwSiteOf(other);
}
