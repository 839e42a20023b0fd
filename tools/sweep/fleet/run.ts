// Runs a fleet: whole nodes in several clusters, on a pool of machines that are reused. An operator does what the
// manual allows while faults strike, and simulated applications use the stores as ordinary users.
// docs/reference/sweep.md lists the operator's steps and the invariants.

import { simulate } from "../../../sim/internal.js";
import { commonOutcome, violationOf, type Outcome, type Violation } from "../index.js";
import { startFleetDns } from "./dns.js";
import { FEATURES, pairsOf } from "./features.js";
import { Fleet } from "./fleet.js";
import { Operator } from "./operator.js";
import type { FleetPlan } from "./plan.js";

/** Every wait has a limit of its own, so only a defect of the sweep reaches this one. */
const LIMIT_MS = 3_600_000;

export interface FleetOptions {
  /**
   * Gets each line of the run's log: the operator's steps, the faults, and what nodes and clients log. It does not
   * affect the run.
   */
  readonly onLine?: ((line: string) => void) | undefined;
}

/** Runs a plan. It never rejects because of what happens in the run; a violation is part of the outcome. */
export async function runFleet(plan: FleetPlan, { onLine }: FleetOptions = {}): Promise<Outcome> {
  const parts: { fleet?: Fleet; operator?: Operator } = {};
  let report = { traceHash: "", events: 0, virtualMs: 0 };
  let escaped: Violation | null = null;
  try {
    await simulate({ seed: plan.seed, limitMs: LIMIT_MS, onEnd: (end) => (report = end) }, (runtime) => {
      const fleet = (parts.fleet = new Fleet(plan, runtime, onLine));
      if (plan.dns !== undefined) startFleetDns(fleet, plan.dns);
      parts.operator = new Operator(fleet);
      return Promise.race([fleet.broken, parts.operator.run()]);
    });
  } catch (error) {
    escaped = violationOf(error, report.virtualMs, parts.fleet?.events ?? 0);
  }
  const { fleet, operator } = parts;
  const violation = fleet?.violation ?? escaped;
  const pairs = (fleet?.stores ?? []).flatMap(({ features }) => pairsOf(FEATURES.filter((each) => features.has(each))));
  return {
    ...commonOutcome(plan.seed, violation, report),
    events: fleet?.events ?? 0,
    operations: operator?.programs.sent ?? 0,
    unanswered: (fleet?.stores ?? []).reduce((sum, { ledger }) => sum + ledger.unacknowledged, 0),
    coverage: { ...operator?.faults.counts, ...Object.fromEntries(pairs.map((pair) => [pair, 1])) },
  };
}
