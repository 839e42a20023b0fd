/**
 * Tests of application code against a simulated cluster, with partitions, crashes and pauses, and of your own
 * state machines.
 * @module kvraft/testing
 */
import { installStubsEarly } from "../sim/internal.js";

export type { Random } from "../runtime/index.js";
export type {
  ChaosOptions,
  FaultKind,
  PartitionSide,
  RunOptions,
  SimulatedCluster,
  SimulatedMachine,
  SimulatedProgram,
  SimulatedService,
  SpawnOptions,
} from "./contract.js";
export { SeedFailedError } from "./failure.js";
export type { SimulateStoreOptions } from "./options.js";
export { simulateStore } from "./simulate-store.js";
export { checkStateMachine, type CheckStateMachineOptions } from "./state-machine/check.js";

// A library that is loaded after this module, and saves a global such as `setTimeout`, saves one that follows the
// simulation.
installStubsEarly();
