export type { Answer } from "./results.js";
export { endEarly, type Call, type Claim, type Span } from "./client/call.js";
export { Client, DISPOSE_TIMEOUT_MS, type ClientOptions, type ServiceCallOptions } from "./client/client.js";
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
export { WAITING_MS, type Waiting } from "./client/batcher.js";
export { Lanes } from "./client/batcher-pool.js";
export { Status, type Reply } from "./messages.js";
export { joinParts, SnapshotParts, splitParts } from "./snapshot-chunks.js";
export { DEFAULT_MAX_PENDING_BYTES, Rsm, type MakeLog, type ServerOptions } from "./server/rsm.js";
export { DEFAULT_MAX_SESSIONS, ReplicatedService, startService } from "./server/server.js";
export type { Guard, ReadMode, ServiceOptions } from "./server/options.js";
export { Sessions, type Answers, type OldFormat, type SessionRow } from "./server/sessions.js";
export { NO_LIMITS } from "./state-machine.js";
export type { ApplyContext, Place, Replicated, StateLimits, StateMachine } from "./state-machine.js";
export { CLUSTER_VERSION, type ClusterView } from "./versions.js";
