// The entry point for `kvraft sweep`: runs many seeded simulations, adds up their results, and shrinks failing ones.

export {
  DETERMINISM,
  checkFleetRun,
  checkPlanRun,
  planOf,
  programOf,
  type PlanKind,
  SWEEP_MODES,
  type SweepMode,
} from "./judge.js";
export { STUCK } from "./pool.js";
export { shrinkPlan } from "./shrink.js";
export type { Shrunk } from "./shrinker.js";
export { shrinkFleet } from "./shrink-fleet.js";
export { sweep } from "./sweep.js";
export { Tally } from "./tally.js";
export type { Unreached } from "./unreached.js";
