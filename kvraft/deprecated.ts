// Names that "kvraft/kvraft" exported in 0.1.0 (39510c9). docs/deprecated.md lists their replacements.

import * as service from "../service/index.js";
import type { OpKind, ReadResult, WriteOp, WriteResult } from "./commands.js";

export { makeRsm, startRsm } from "./deprecated-rsm.js";
export type { ReplicatedLog, Rsm, RsmOptions, SnapshotStorage, StartRsmOptions } from "./deprecated-rsm.js";

/** @deprecated Use `StateMachine` of "kvraft/service", whose snapshots are lists of parts. */
export type StateMachine<C, R> = service.OnePieceStateMachine<C, R>;
/** @deprecated Use `ApplyContext` of "kvraft/service". */
export type ApplyContext = service.Place;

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
/** @deprecated Use `Question`. */
export type ReadOp = readonly [kind: typeof OpKind.read, key: string];
/** @deprecated Use `WriteOp` or `Question`. */
export type Op = ReadOp | WriteOp;
/** @deprecated Use `Slot<WriteOp>` of "kvraft/service". */
export type Slot = Op | null;
/** @deprecated Use `ReadResult` or `WriteResult`. */
export type OpResult = ReadResult | WriteResult;
/** @deprecated Use `Answers` of "kvraft/service". */
export type Results = readonly OpResult[] | null;
