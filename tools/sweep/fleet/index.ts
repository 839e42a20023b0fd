// The entry point of `kvraft sweep --fleet`: simulated runs with several clusters and an operator. Begin with run.ts.

export { FEATURES, isSupported, pairName, pairsOf, type Feature } from "./features.js";
export { generateFleetPlan } from "./generate.js";
export { checkFleetPlan, describeFleet, FLEET_FAULTS, type FleetPlan } from "./plan.js";
export { runFleet } from "./run.js";
