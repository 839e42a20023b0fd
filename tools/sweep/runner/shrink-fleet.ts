// Minimizes a failing fleet plan by delta debugging.

import type { FleetPlan } from "../fleet/index.js";
import { withoutDns, withoutHeaps, type Outcome } from "../index.js";
import { Shrinker, type ShrinkerOptions, type Shrunk } from "./shrinker.js";

const SEEDS = 2;

/**
 * Removes steps, faults and stores from a failing plan, as long as it violates the same invariant.
 * @returns null if the plan violates none.
 */
export async function shrinkFleet(
  before: FleetPlan,
  run: (plan: FleetPlan) => Promise<Outcome>,
  options: Pick<ShrinkerOptions<FleetPlan>, "signal" | "onSmaller"> = {},
): Promise<Shrunk<FleetPlan> | null> {
  const outcome = await run(before);
  if (outcome.violation === null) return null;

  const shrinker = new Shrinker(before, outcome, { ...options, run, seeds: SEEDS, maxRuns: Infinity });
  for (let last: FleetPlan | null = null; last !== shrinker.plan;) {
    last = shrinker.plan;
    await shrinker.tryPlan(withoutDns(shrinker.plan));
    await shrinker.reduce(shrinker.plan.steps, (steps) => ({ ...shrinker.plan, steps }));
    const stepFaults = shrinker.plan.steps.flatMap(({ faults }) => faults);
    await shrinker.reduce(stepFaults, (kept) => withStepFaults(shrinker.plan, kept));
    await shrinker.tryPlan(withoutHeaps(shrinker.plan));
    await shrinker.reduce(shrinker.plan.stores, (stores) => ({ ...shrinker.plan, stores }));
    const { clocks, ...withoutClocks } = shrinker.plan;
    if (clocks !== undefined && !(await shrinker.tryPlan(withoutClocks))) {
      await shrinker.reduce(clocks.faults, (faults) => ({ ...shrinker.plan, clocks: { ...clocks, faults } }));
    }
  }
  return shrinker.result;
}

function withStepFaults(plan: FleetPlan, kept: FleetPlan["steps"][number]["faults"]): FleetPlan {
  const steps = plan.steps.map((step) => ({ ...step, faults: step.faults.filter((fault) => kept.includes(fault)) }));
  return { ...plan, steps };
}
