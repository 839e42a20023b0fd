// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { ddmin } from "./ddmin.js";
export { describeData } from "./describe.js";
export { asUnwinding, exitError, isUnwinding, outsideScopes } from "./globals/scope.js";
export type { Scope, ScopeProgram, Scopes, StandIns, WrappedCall } from "./globals/scope.js";
export { callingFiles, HARMLESS_SIGNALS, installStubsEarly, intercept, runningScopes, keepGuard } from "./guard.js";
export type { MachineContext } from "./cluster/machine.js";
export { entryIn, HOLE, logChanges, storedLog } from "./record/logs.js";
export { checkConditions, NameServer, socketsOf, type SimulatedSocket, type WriteObserver } from "./net/index.js";
export { PROXY_CLOSINGS, TcpProxy } from "./net/index.js";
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
export { actorOf } from "./record/messages.js";
export { PROGRAM_EVENTS, RoleCode } from "./record/format.js";
export { HistoryStepAt } from "./history.js";
export { SIGNALS } from "./globals/signals.js";
export type { SimReport } from "./simulate.js";
export type { Pace } from "./scheduler.js";
export { type CheckedOperation } from "./checker/index.js";
export { clientName, serverName, type ProcessorSpeed } from "./cluster/index.js";
export {
  Pipe,
  type Computer,
  type Diversion,
  type Leg,
  type NetLoss,
  type NetMessage,
  type NetObserver,
} from "./net/index.js";
export { InspectorMissingError, RecordError } from "./record/index.js";
