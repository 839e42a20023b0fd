export { chance, shuffled } from "./chance.js";
export { describeViolation, type Outcome, type Violation } from "./outcome.js";
export { drawPlan } from "./draw.js";
export { ENGINE_NAMES, checkPlan } from "./plan.js";
export type { EngineName, Plan } from "./plan.js";
export { describeAction, isOfWorld } from "./actions.js";
export type { Action, Intervention, WorldAction, WorldIntervention } from "./actions.js";
export { describeFault, FAULT_KINDS, PASSING_FAULTS, type Fault, type FaultKind } from "./faults.js";
export { HISTORY_NAMES, type Operation } from "./plan-load.js";
export { describeScaleLoads, scaleClientCount } from "./plan-scale.js";
export type { Link } from "./shape.js";
export type {
  CoreState,
  WorldEvent,
  WorldEventOf,
  WorldEventType,
  WorldEvents,
  WorldObserver,
  WorldView,
  ServerView,
} from "./observer.js";
export { ENGINES } from "./engine.js";
export { MARKS, PAXOS_MARKS, type Mark, type PaxosMark } from "./marks.js";
export { drawShow, type ShowOptions } from "./show.js";
export type { MakeProgram, Program, ProgramWatch } from "./program.js";
export { RULES, type Rule } from "./rules.js";
export { logChanges, storedLog } from "./logs.js";
export type { WorldName } from "./worlds.js";
export { runPlan, runSeed, type RunOptions } from "./run.js";
export { testOfPlan } from "./test-text.js";
export { keepGuard } from "../index.js";
