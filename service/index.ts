export type { Result } from "./results.js";
export { endEarly, type Call, type Claim, type Span } from "./client/call.js";
export { Client, DISPOSE_TIMEOUT_MS, type ClientOptions, type ServiceCallOptions } from "./client/client.js";
export type { OnePieceStateMachine } from "./deprecated-machine.js";
export {
  batchesIn,
  randomToken,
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
export { BatcherPool } from "./client/batcher-pool.js";
export { Status, type Reply } from "./messages.js";
export { joinChunks, SnapshotChunks, splitChunks } from "./snapshot-chunks.js";
export { DEFAULT_MAX_PENDING_BYTES, Rsm, type MakeLog, type ServerOptions } from "./server/rsm.js";
export { DEFAULT_MAX_SESSIONS, ReplicatedService, startService } from "./server/server.js";
export type { Guard, ReadMode, ServiceOptions } from "./server/options.js";
export { Sessions, type Results, type OldFormat, type SessionRow } from "./server/sessions.js";
export { NO_LIMITS } from "./state-machine.js";
export type { ApplyContext, LogPosition, Replicated, StateLimits, StateMachine } from "./state-machine.js";
export { CLUSTER_VERSION, type ClusterView } from "./versions.js";
/** @deprecated Use `BatcherPool`. */
export { BatcherPool as Lanes } from "./client/batcher-pool.js";
/** @deprecated Use `SnapshotChunks`. */
export { SnapshotChunks as SnapshotParts } from "./snapshot-chunks.js";
/** @deprecated Use `joinChunks`. */
export { joinChunks as joinParts } from "./snapshot-chunks.js";
/** @deprecated Use `splitChunks`. */
export { splitChunks as splitParts } from "./snapshot-chunks.js";
/** @deprecated Use `Result`. */
export type { Result as Answer } from "./results.js";
/** @deprecated Use `Results`. */
export type { Results as Answers } from "./server/sessions.js";
/** @deprecated Use `LogPosition`. */
export type { LogPosition as Place } from "./state-machine.js";
