// The search that the shrinkers of plans share. Each of them supplies the candidates (shrink.ts, shrink-fleet.ts).

import { ddmin } from "../../../sim/internal.js";
import type { Outcome, Plan } from "../index.js";

export interface ShrinkerOptions<P> {
  /** Runs a plan. */
  readonly run: (plan: P) => Promise<Outcome>;
  /** Removing an element changes the random delays and may hide the failure, so a candidate gets this many seeds. */
  readonly seeds: number;
  readonly maxRuns: number;
  /** Ends the shrinking after the run in progress. */
  readonly signal?: AbortSignal;
  /** Called with each smaller plan that still fails. */
  readonly onSmaller?: (plan: P, runs: number) => void;
}

export interface Shrunk<P = Plan> {
  readonly plan: P;
  readonly outcome: Outcome;
  readonly runs: number;
  /** False if `maxRuns` or `signal` ended the shrinking, so that the plan may not be minimal. */
  readonly isDone: boolean;
}

/** Holds the smallest plan so far that violates the same invariant as the first. */
export class Shrinker<P extends { readonly seed: number }> {
  plan: P;
  outcome: Outcome;
  #runs = 1;
  readonly #options: ShrinkerOptions<P>;

  /** `outcome` is that of `plan`, and must have a violation. */
  constructor(plan: P, outcome: Outcome, options: ShrinkerOptions<P>) {
    this.plan = plan;
    this.outcome = outcome;
    this.#options = options;
  }

  get isOver(): boolean {
    return this.#runs >= this.#options.maxRuns || this.#options.signal?.aborted === true;
  }

  get result(): Shrunk<P> {
    return { plan: this.plan, outcome: this.outcome, runs: this.#runs, isDone: !this.isOver };
  }

  /** Removes as many of the plan's `parts` as it can, by delta debugging. `build` makes the plan with those left. */
  reduce<T>(parts: readonly T[], build: (parts: readonly T[]) => P): Promise<void> {
    return ddmin(
      parts,
      (left) => this.tryPlan(build(left)),
      () => this.isOver,
    );
  }

  /** Adopts the plan if it violates the same invariant, with its own seed or another one. */
  async tryPlan(candidate: P | null): Promise<boolean> {
    if (candidate === null) return false;
    const { run, seeds, onSmaller } = this.#options;
    for (let i = 0; i < seeds && !this.isOver; i++) {
      const plan = { ...candidate, seed: candidate.seed + i };
      this.#runs++;
      const outcome = await run(plan);
      if (outcome.violation?.rule !== this.outcome.violation?.rule) continue;
      this.plan = plan;
      this.outcome = outcome;
      onSmaller?.(plan, this.#runs);
      return true;
    }
    return false;
  }
}
