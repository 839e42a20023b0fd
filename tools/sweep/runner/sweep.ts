// The sweep itself: runs one deterministic fault simulation per seed, and adds up the outcomes. `kvraft sweep` calls
// it.

import { ENGINES, NODE_MARKS, SHARD_MARKS, type Outcome } from "../index.js";
import type { CheckOptions } from "./judge.js";
import { runSeeds } from "./pool.js";
import { Tally } from "./tally.js";
import { CodeTally, type Unreached } from "./unreached.js";

export interface SweepOptions extends CheckOptions {
  readonly seeds: Iterator<number>;
  /** The number of seeds. */
  readonly count: number;
  /** The number of worker threads. With 1, the seeds run in the calling thread. */
  readonly workers: number;
  /** A run that takes longer than this, not counting waits for a core, is stuck and fails. */
  readonly stuckMs: number;
  /** The sweep starts no more seeds after this many seconds. */
  readonly seconds: number;
  /** The sweep starts no more seeds after this many failures. */
  readonly maxFailures: number;
  readonly signal: AbortSignal;
  /** Collects code coverage of the product, which takes about twice as long. */
  readonly collectsCodeCoverage: boolean;
  /** Called after every run. */
  readonly onRun: (tally: Tally, outcome: Outcome) => void;
}

export interface Swept {
  readonly tally: Tally;
  readonly seconds: number;
  /** Seeds per second from the middle of the sweep on, after JIT warm-up. 0 if the sweep ended before that. */
  readonly warmSeedsPerSecond: number;
  /** The product's functions and branches that no seed entered, or null if coverage was not collected. */
  readonly unreached: readonly Unreached[] | null;
}

async function makeTally({ engine, nodes, shards, fleet }: SweepOptions): Promise<Tally> {
  if (nodes) return new Tally({ ...ENGINES[engine].marks, ...NODE_MARKS });
  if (!fleet) return new Tally(shards ? SHARD_MARKS : ENGINES[engine].marks);
  const { FEATURES, FLEET_FAULTS, pairsOf } = await import("../fleet/index.js");
  return new Tally(Object.fromEntries(pairsOf(FEATURES).map((pair) => [pair, ""])), FLEET_FAULTS);
}

/** Runs and judges the seeds. */
export async function sweep(options: SweepOptions): Promise<Swept> {
  const { engine, count, maxFailures, onRun, seeds, signal } = options;
  const tally = await makeTally(options);
  const code = options.collectsCodeCoverage ? new CodeTally(engine, options.shards) : null;
  const enough = new AbortController();
  const begun = performance.now();
  let middle: { seeds: number; at: number } | undefined;
  await runSeeds(seeds, {
    ...options,
    signal: AbortSignal.any([signal, enough.signal]),
    isTimeUp: () => performance.now() - begun >= options.seconds * 1000,
    onCode: code === null ? undefined : (ran) => code.add(ran),
    onOutcome: (outcome) => {
      tally.add(outcome);
      if (tally.seeds * 2 >= count) middle ??= { seeds: tally.seeds, at: performance.now() };
      if (tally.failures.length >= maxFailures) enough.abort();
      onRun(tally, outcome);
    },
  });
  const ended = performance.now();
  const warmSeedsPerSecond = middle === undefined ? 0 : (1000 * (tally.seeds - middle.seeds)) / (ended - middle.at);
  return { tally, seconds: (ended - begun) / 1000, warmSeedsPerSecond, unreached: code?.unreached ?? null };
}
