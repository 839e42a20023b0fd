export type { Answer } from "./answers.js";
export { endEarly, type Call, type Claim, type Span } from "./call.js";
export { Client, DISPOSE_TIMEOUT_MS, type ClientOptions, type ServiceCallOptions } from "./client.js";
export type { OnePieceStateMachine } from "./deprecated.js";
export {
  batchesIn,
  drawToken,
  EntryKind,
  MAX_COMMANDS,
  type Batch,
  type Check,
  type Entry,
  type RequestArgs,
  type Slot,
} from "./entries.js";
export {
  ClosedError,
  LeadershipLostError,
  LostAnswerError,
  NotPermittedError,
  OverloadedError,
  SessionExpiredError,
  StateMachineError,
  StoppedError,
  VersionError,
} from "./errors.js";
export { WAITING_MS, type Waiting } from "./lane.js";
export { Lanes } from "./lanes.js";
export { Status, type Reply } from "./messages.js";
export { joinParts, SnapshotParts, splitParts } from "./parts.js";
export { DEFAULT_MAX_PENDING_BYTES, Rsm, type MakeLog, type ServerOptions } from "./rsm.js";
export { DEFAULT_MAX_SESSIONS, ReplicatedService, startService } from "./server.js";
export type { Guard, ReadMode, ServiceOptions } from "./options.js";
export { Sessions, type Answers, type OldFormat, type SessionRow } from "./sessions.js";
export { NO_LIMITS } from "./state-machine.js";
export type { ApplyContext, Place, Replicated, StateLimits, StateMachine } from "./state-machine.js";
export { CLUSTER_VERSION, type ClusterView } from "./versions.js";
