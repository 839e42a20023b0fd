// Minimizes a failing fleet plan by delta debugging.

import { ddmin } from "../../../sim/internal.js";
import type { FleetPlan } from "../fleet/index.js";
import { withoutDns, withoutHeaps, type Outcome } from "../index.js";
import type { Shrunk } from "./shrink.js";

/** Removing a part changes the random delays and may hide the failure, so the shrinker tries this many seeds. */
const SEEDS = 2;

export interface ShrinkFleetOptions {
  /** Ends the shrinking after the run in progress. */
  readonly signal?: AbortSignal;
  /** Called with each smaller plan that still fails. */
  readonly onSmaller?: (plan: FleetPlan, runs: number) => void;
}

/**
 * Removes steps, faults and stores from a failing plan, as long as it violates the same invariant.
 * @returns null if the plan violates none.
 */
export async function shrinkFleet(
  before: FleetPlan,
  run: (plan: FleetPlan) => Promise<Outcome>,
  { signal, onSmaller }: ShrinkFleetOptions = {},
): Promise<Shrunk<FleetPlan> | null> {
  let plan = before;
  let outcome = await run(plan);
  let runs = 1;
  const rule = outcome.violation?.rule;
  if (rule === undefined) return null;
  const isOver = (): boolean => signal?.aborted === true;
  const adopt = async (smaller: FleetPlan): Promise<boolean> => {
    for (let i = 0; i < SEEDS && !isOver(); i++) {
      const candidate = { ...smaller, seed: smaller.seed + i };
      const result = await run(candidate);
      runs++;
      if (result.violation?.rule !== rule) continue;
      plan = candidate;
      outcome = result;
      onSmaller?.(plan, runs);
      return true;
    }
    return false;
  };
  const reduce = <T>(parts: readonly T[], build: (parts: readonly T[]) => FleetPlan): Promise<void> =>
    ddmin(parts, (left) => adopt(build(left)), isOver);
  for (let last: FleetPlan | null = null; last !== plan;) {
    last = plan;
    const direct = withoutDns(plan);
    if (direct !== null) await adopt(direct);
    await reduce(plan.steps, (steps) => ({ ...plan, steps }));
    await reduce(
      plan.steps.flatMap(({ faults }) => faults),
      (kept) => ({
        ...plan,
        steps: plan.steps.map((step) => ({ ...step, faults: step.faults.filter((fault) => kept.includes(fault)) })),
      }),
    );
    const unlimited = withoutHeaps(plan);
    if (unlimited !== null) await adopt(unlimited);
    await reduce(plan.stores, (stores) => ({ ...plan, stores }));
    const { clocks, ...withoutClocks } = plan;
    if (clocks !== undefined && !(await adopt(withoutClocks))) {
      await reduce(clocks.faults, (faults) => ({ ...plan, clocks: { ...clocks, faults } }));
    }
  }
  return { plan, outcome, runs, isDone: !isOver() };
}
