export { makeClerk, type ClerkOptions } from "./client/clerk.js";
export { Clerks } from "./client/clerks.js";
export type { Clerk, KvCallOptions, ListOptions, PutOptions } from "./client/contract.js";
export {
  isWriteOp,
  minClusterVersion,
  OpKind,
  QueryKind,
  Refused,
  touchedByQuery,
  touchedByWrite,
} from "./commands.js";
export type {
  QueryResult,
  Condition,
  LeaderOp,
  Query,
  ReadResult,
  Refusal,
  KeyValue,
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
export { ITEM_BYTES } from "./store/items.js";
export { ClockSkewError } from "./client/job-clock.js";
export { KvStore } from "./store/kv-store.js";
export type { EveryOptions, Job, JobRun } from "./client/every.js";
export type { KvGuard } from "./server/lease-guard.js";
export type { Lease, LeaseOptions } from "./client/lease.js";
export type { Lock, LockOptions } from "./client/lock.js";
export type { Holder } from "./client/observe.js";
export { oldFormat } from "./store/old-format.js";
export {
  DEFAULT_HISTORY_BYTES,
  startKVServer,
  type KVServer,
  type KVServerOptions,
  type KVServerStatus,
} from "./server/server.js";
/** @internal */
export { STREAM_TIMEOUT_MS } from "./server/stream-hub.js";
export type { Comparison, LeaseId, TxnResult, TxnOp, Transaction } from "./client/transaction.js";
export type { WatchOptions } from "./client/watch.js";
export { ClosedError, SessionExpiredError, StateMachineError, StoppedError, VersionError } from "../service/index.js";
export type { MakeLog, ReadMode, Waiting } from "../service/index.js";
