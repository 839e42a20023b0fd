// The deprecated names of "kvraft/kvraft". The comment on each name gives its replacement.

import * as service from "../service/internal.js";
import type { OpKind, ReadResult, WriteOp, WriteResult } from "./commands.js";

export { makeRsm, startRsm } from "./deprecated-rsm.js";
export type { ReplicatedLog, Rsm, RsmOptions, SnapshotStorage, StartRsmOptions } from "./deprecated-rsm.js";

/** @deprecated Use `StateMachine` of "kvraft/service", whose snapshots are lists of chunks. */
export type StateMachine<C, R> = service.OnePieceStateMachine<C, R>;
/** @deprecated Use `ApplyContext` of "kvraft/service". */
export type ApplyContext = service.LogPosition;

/** @deprecated Import it from "kvraft/service". */
export const LeadershipLostError = service.LeadershipLostError;
/** @deprecated Import it from "kvraft/service". */
export type LeadershipLostError = service.LeadershipLostError;
// Unlike the error above, `OverloadedError` is also exported by "kvraft", so it must be a re-export. With a new
// constant, a user's module that has `export *` from both entry points would see two different bindings, and drop the
// name.
export {
  /** @deprecated Import it from "kvraft/service". */
  OverloadedError,
} from "../service/internal.js";

/** @deprecated Import it from "kvraft/service". */
export const Status = service.Status;
/** @deprecated Use `Reply` of "kvraft/service". */
export type KVReply = service.Reply;
/** @deprecated Use `RequestArgs` of "kvraft/service". */
export type RequestArgs = service.RequestArgs<WriteOp>;
/** @deprecated Use `MAX_COMMANDS` of "kvraft/service", which is larger. */
export const MAX_REQUEST_OPS = 128;

/**
 * The kinds of entries in a log that 0.1.0 (format 1) wrote.
 * @deprecated Use `EntryKind` of "kvraft/service". `oldFormat.entry` converts an old entry.
 */
export const CommandKind = { register: 0, end: 1, request: 2, read: 3 } as const;
/** @deprecated Use `Entry<WriteOp>` of "kvraft/service". */
export type Command =
  | readonly [kind: typeof CommandKind.register, maxSessions: number]
  | readonly [kind: typeof CommandKind.end, session: number]
  | readonly [kind: typeof CommandKind.request, session: number, firstSeq: number, slots: readonly Slot[]]
  | readonly [kind: typeof CommandKind.read, ops: readonly ReadOp[]];
/** @deprecated Use `Query`. */
export type ReadOp = readonly [kind: typeof OpKind.read, key: string];
/** @deprecated Use `WriteOp` or `Query`. */
export type Op = ReadOp | WriteOp;
/** @deprecated Use `Slot<WriteOp>` of "kvraft/service". */
export type Slot = Op | null;
/** @deprecated Use `ReadResult` or `WriteResult`. */
export type OpResult = ReadResult | WriteResult;
/** @deprecated Use `Results` of "kvraft/service". */
export type Results = readonly OpResult[] | null;

export {
  /** @deprecated Use `makeClerk`, or `connect` of "kvraft/server", whose clerks share sessions. */
  Clerks,
} from "./client/clerks.js";
export type {
  /** @deprecated Use `Job`. */
  Job as Repeated,
  /** @deprecated Use `JobRun`. */
  JobRun as Run,
} from "./client/jobs/every.js";
export type {
  /** @deprecated Use `TxnResult`. */
  TxnResult as Outcome,
  /** @deprecated Use `TxnOp`. */
  TxnOp as Step,
} from "./client/transactions/compare.js";
export {
  /** @deprecated Restrict keys with the users of a cluster: `KvClient.users` of "kvraft/server". */
  type Touched,
  /** @deprecated Restrict keys with the users of a cluster: `KvClient.users` of "kvraft/server". */
  touchedByQuery as touchedByQuestion,
  /** @deprecated Use `QueryKind`. */
  QueryKind as QuestionKind,
  /** @deprecated Use `QueryResult`. */
  type QueryResult as Answer,
  /** @deprecated Use `Query`. */
  type Query as Question,
  /** @deprecated Use `KeyValue`. */
  type KeyValue as Row,
} from "./commands.js";
export {
  /** @deprecated Use `startKVServer`, which validates every operation. */
  isWriteOp,
} from "./command-checks.js";
export {
  /** @deprecated Omit `historyBytes` to get the default. */
  DEFAULT_HISTORY_BYTES,
} from "./server/server.js";
export {
  /** @deprecated Read the size of the store from `KVServer.status()`. */
  ITEM_BYTES,
} from "./store/items/items.js";
export {
  /** @deprecated Restrict keys with the users of a cluster: `KvClient.users` of "kvraft/server". */
  touchedByWrite,
} from "./command-table.js";
