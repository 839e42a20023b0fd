export { FEATURES, isSupported, pairName, pairsOf, type Feature } from "./features.js";
export { FLEET_FAULTS, generateFleetPlan } from "./generate.js";
export { checkFleetPlan, describeFleet, type FleetPlan } from "./plan.js";
export { runFleet } from "./run.js";
