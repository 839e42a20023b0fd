// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { describeData } from "./describe.js";
export { exitError } from "./globals/scope.js";
export { installStubsEarly, runningScopes, keepGuard } from "./guard.js";
export type { MachineContext } from "./cluster/machine.js";
export { entryIn, HOLE, logChanges, storedLog } from "./record/logs.js";
export { checkConditions, NameServer, socketsOf } from "./net/index.js";
export {
  EventKind,
  type KvEntry,
  MESSAGE_FIELDS,
  MESSAGE_KINDS,
  MessageRecorder,
  type ShardFigures,
  type StepData,
  type StoreChange,
  checkRecord,
  clientActor,
  findIllegal,
  pageWith,
} from "./record/index.js";
export { PROGRAM_EVENTS } from "./record/format.js";
export { HistoryStepAt } from "./history.js";
