export { makeClerk, type ClerkOptions } from "./clerk.js";
export { Clerks } from "./clerks.js";
export type { Clerk, KvCallOptions, ListOptions, PutOptions } from "./contract.js";
export {
  isWriteOp,
  minClusterVersion,
  OpKind,
  QuestionKind,
  Refused,
  touchedByQuestion,
  touchedByWrite,
} from "./commands.js";
export type {
  Answer,
  Condition,
  LeaderOp,
  Question,
  ReadResult,
  Refusal,
  Row,
  SimpleOp,
  Touched,
  TransactionOp,
  Value,
  WriteOp,
  WriteResult,
} from "./commands.js";
export * from "./deprecated.js";
export {
  CompactedError,
  LeaseEndedError,
  LockLostError,
  NotTextError,
  ReadTooLargeError,
  StoreFullError,
  TooManyWatchesError,
  ValueTooLargeError,
} from "./errors.js";
export type { Change, Changes, Entry } from "./entry.js";
export { ITEM_BYTES } from "./items.js";
export { ClockSkewError } from "./job-clock.js";
export { KvStore } from "./kv-store.js";
export type { EveryOptions, Repeated, Run } from "./every.js";
export type { KvGuard } from "./lease-guard.js";
export type { Lease, LeaseOptions } from "./lease.js";
export type { Lock, LockOptions } from "./lock.js";
export type { Holder } from "./observe.js";
export { oldFormat } from "./old-format.js";
export {
  DEFAULT_HISTORY_BYTES,
  startKVServer,
  type KVServer,
  type KVServerOptions,
  type KVServerStatus,
} from "./server.js";
/** @internal */
export { STREAM_TIMEOUT_MS } from "./stream-hub.js";
export type { Comparison, LeaseId, Outcome, Step, Transaction } from "./transaction.js";
export type { WatchOptions } from "./watch.js";
export { ClosedError, SessionExpiredError, StateMachineError, StoppedError, VersionError } from "../service/index.js";
export type { MakeLog, ReadMode, Waiting } from "../service/index.js";
