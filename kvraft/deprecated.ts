// Names that "kvraft/kvraft" exported in 0.1.0 (39510c9). docs/deprecated.md lists their replacements.

import * as service from "../service/index.js";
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
/** @deprecated Import it from "kvraft/service". */
export const OverloadedError = service.OverloadedError;
/** @deprecated Import it from "kvraft/service". */
export type OverloadedError = service.OverloadedError;

/** @deprecated Import it from "kvraft/service". */
export const Status = service.Status;
/** @deprecated Use `Reply` of "kvraft/service". */
export type KVReply = service.Reply;
/** @deprecated Use `RequestArgs` of "kvraft/service". */
export type RequestArgs = service.RequestArgs<WriteOp>;
/** @deprecated Use `MAX_COMMANDS` of "kvraft/service", which is larger. */
export const MAX_REQUEST_OPS = 128;

/**
 * The kinds of entries in a log that 0.1.0 (39510c9) wrote.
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
/** @deprecated Use `QueryKind`. */
export { QueryKind as QuestionKind } from "./commands.js";
/** @deprecated Use `touchedByQuery`. */
export { touchedByQuery as touchedByQuestion } from "./commands.js";
/** @deprecated Use `QueryResult`. */
export type { QueryResult as Answer } from "./commands.js";
/** @deprecated Use `Query`. */
export type { Query as Question } from "./commands.js";
/** @deprecated Use `KeyValue`. */
export type { KeyValue as Row } from "./commands.js";
/** @deprecated Use `TxnResult`. */
export type { TxnResult as Outcome } from "./client/transaction.js";
/** @deprecated Use `TxnOp`. */
export type { TxnOp as Step } from "./client/transaction.js";
/** @deprecated Use `Job`. */
export type { Job as Repeated } from "./client/every.js";
/** @deprecated Use `JobRun`. */
export type { JobRun as Run } from "./client/every.js";
