import { isCount, isWellFormed } from "../runtime/index.js";

// Commands, questions and their answers travel and rest as positional tuples of numbers and strings: the log limits of a small
// cluster are a few thousand bytes. Numbers below are part of the log's format and never change their meaning.

/** The kinds of writes; the first element of their tuples. */
export const OpKind = {
  /** @deprecated Use `QueryKind`. Only logs of 0.1.0 (39510c9) hold this kind, and it is not a write. */
  read: 0,
  put: 1,
  append: 2,
  delete: 3,
  putIf: 4,
  deleteRange: 5,
  transaction: 6,
  /** Opens a lease: keys that are attached to it go when it ends. */
  grant: 7,
  /** Ends a lease. */
  revoke: 8,
  /** Puts a key that goes after a time, by a lease of its own. */
  putFor: 9,
  /** Reads, within a transaction. */
  get: 10,
  /** Ends leases whose time is over. Only leaders write it, from cluster version 2 on. */
  expire: 11,
  /** Advances the lease clock; see leases.ts. Only leaders write it, from cluster version 2 on. */
  checkpoint: 12,
} as const;

/** Text or bytes. Neither ever turns into the other. */
export type Value = string | Uint8Array;

export type SimpleOp =
  | readonly [kind: typeof OpKind.put, key: string, value: Value, lease?: number]
  | readonly [kind: typeof OpKind.append, key: string, text: string]
  | readonly [kind: typeof OpKind.delete, key: string]
  | readonly [kind: typeof OpKind.putIf, key: string, value: Value, version: number]
  | readonly [kind: typeof OpKind.deleteRange, ...Span];

/** Keys that begin with `prefix`, from `from` on and before `to`; "" has no end. In the order of UTF-16, as JavaScript compares. */
export type Span = readonly [prefix: string, from: string, to: string];

/** One comparison of a transaction: all must be true. An absent key has 0 for all numbers. */
export type Condition = readonly [key: string, field: Field, relation: Relation, operand: number | Value | null];
export const Field = { version: 0, created: 1, modified: 2, value: 3 } as const;
export type Field = (typeof Field)[keyof typeof Field];
export type Relation = "=" | "!=" | "<" | ">";

export type TransactionOp = SimpleOp | readonly [kind: typeof OpKind.get, key: string];

export type WriteOp =
  | SimpleOp
  | readonly [
      kind: typeof OpKind.transaction,
      conditions: readonly Condition[],
      then: readonly TransactionOp[],
      otherwise: readonly TransactionOp[],
    ]
  /** The client draws the lease's number. From cluster version 2 on the leader adds the caller's name; no client may send one. */
  | readonly [kind: typeof OpKind.grant, lease: number, ttlMs: number, owner?: string]
  | readonly [kind: typeof OpKind.revoke, lease: number]
  /** `line`: the answer also says how many other keys stand in the line that begins like this. */
  | readonly [kind: typeof OpKind.putFor, key: string, value: Value, lease: number, ttlMs: number, line?: string];

/** Writes that a leader proposes by itself. `term` is that leader's. */
export type LeaderOp =
  | readonly [kind: typeof OpKind.expire, term: number, leases: readonly number[]]
  | readonly [kind: typeof OpKind.checkpoint, term: number, clockMs: number, renewed: readonly number[]];

/** Why a write changed nothing. */
export const Refused = {
  /** The value would have more bytes than allowed. */
  valueBytes: 1,
  /** The store would have more bytes than allowed. */
  stateBytes: 2,
  /** The store would have more keys than allowed. */
  keys: 3,
  /** Text cannot be appended to bytes. */
  notText: 4,
  /** There is no such lease, or there is one already. */
  lease: 5,
  /** The transaction would answer with more bytes than allowed. */
  readBytes: 6,
} as const;

/** `wanted`: how many bytes or keys there would have been. `limit`: how many may be. */
export type Refusal = readonly [why: (typeof Refused)[keyof typeof Refused], wanted: number, limit: number];

/** Of a transaction: whether its conditions held, the revision that it made or read at, and the results of its operations. */
export type TransactionResult = readonly [
  isTrue: boolean,
  revision: number,
  results: readonly (number | KeyValue | null)[],
];

/**
 * The result of an operation within a transaction. put, append: the new version. delete: the version that was deleted, 0 where there was
 * none. putIf: the new version, or where the versions differed minus the stored version (0 where absent). deleteRange: how many keys.
 */
export type Effect = number;

/**
 * Every answer names the revision that the write made, or that it found where it changed nothing. Plain writes say nothing else, so
 * that sessions stay small. put, append, putFor: the revision. delete: minus the revision where there was no such key. putIf,
 * deleteRange, putFor with a line: revision and effect. grant, revoke: 1, or 0 where that was done already.
 */
export type WriteResult = number | readonly [revision: number, effect: Effect] | Refusal | TransactionResult;

/** A key and what is known about it. */
export type KeyValue = readonly [key: string, value: Value | null, version: number, created: number, modified: number];

// ---- questions --------------------------------------------------------------------------------------------------------------

/** The numbers from 5 to 8 belong to watch streams; see stream-protocol.ts. */
export const QueryKind = {
  entry: 1,
  list: 2,
  changes: 3,
  renewLease: 4,
  /** @deprecated Use `renewLease`. */
  keepLease: 4,
} as const;

/**
 * A key alone asks for value and version. `at`: the revision to read at, 0 for the newest. Changes wait until there are some to
 * keys with this prefix, from that revision on.
 */
export type Query =
  | string
  | readonly [kind: typeof QueryKind.entry, key: string, at: number]
  | readonly [kind: typeof QueryKind.list, ...span: Span, limit: number, keysOnly: boolean, at: number]
  /** From 0 on: from now on. */
  | readonly [kind: typeof QueryKind.changes, prefix: string, from: number]
  /** Gives a lease its whole time again, and returns that; 0: it has ended. The state stays as it is. */
  | readonly [kind: typeof QueryKind.renewLease, lease: number];

export type ReadResult = readonly [value: Value, version: number] | null;
export type EntryResult = readonly [revision: number, row: KeyValue | null];
/** `revision`: the one that was read. */
export type ListResult = readonly [revision: number, rows: readonly KeyValue[], hasMore: boolean];
/** One change to a key; [key] alone: it was deleted. */
export type ChangeRow = KeyValue | readonly [key: string];
export type RevisionRow = readonly [revision: number, ...changes: ChangeRow[]];
/** `next`: the revision to ask for next. */
export type ChangesResult = readonly [next: number, changes: readonly RevisionRow[]];
/** The store does not remember that far. */
export type Compacted = readonly [oldest: number];
export type QueryResult = number | ReadResult | EntryResult | ListResult | ChangesResult | Compacted;

// ---- checks -------------------------------------------------------------------------------------------------------------------

export const MAX_TRANSACTION_OPS = 1024;
export const MAX_TRANSACTION_BYTES = 16 << 20;
/** What the steps of a transaction may read altogether: every server keeps the answer for a while. */
export const MAX_READ_BYTES = 1 << 20;
/** A hundred years. */
export const MAX_TTL_MS = 100 * 365 * 86_400_000;
/** The longest TTL of cluster version 1: about 24 days. */
const MAX_V1_TTL_MS = 2 ** 31 - 1;
const RELATIONS: readonly unknown[] = ["=", "!=", "<", ">"] satisfies Relation[];

/** Whether a client may send this. The store must be able to apply, keep and write down whatever passes. */
export function isWriteOp(op: unknown): boolean {
  if (!Array.isArray(op)) return false;
  switch (op[0]) {
    case OpKind.transaction:
      return (
        op.length === 4 &&
        isListOf(op[1], isCondition) &&
        isListOf(op[2], isTransactionOp) &&
        isListOf(op[3], isTransactionOp)
      );
    case OpKind.grant:
      return op.length === 3 && isPositive(op[1]) && isTtl(op[2]);
    case OpKind.revoke:
      return op.length === 2 && isPositive(op[1]);
    case OpKind.putFor:
      return (
        (op.length === 5 || (op.length === 6 && isText(op[5]))) &&
        isText(op[1]) &&
        isValue(op[2]) &&
        isPositive(op[3]) &&
        isTtl(op[4])
      );
    default:
      return isSimpleOp(op);
  }
}

/** Returns the lowest cluster version in which every node accepts this write. */
export function minClusterVersion(op: WriteOp | LeaderOp): number {
  if (op[0] === OpKind.expire || op[0] === OpKind.checkpoint) return 2;
  const ttlMs = op[0] === OpKind.grant ? op[2] : op[0] === OpKind.putFor ? op[4] : 0;
  return ttlMs > MAX_V1_TTL_MS ? 2 : 1;
}

/** Lets a client hold back the writes that the cluster version does not allow yet. */
export const VERSION_GATE = { minRules: minClusterVersion, followsClusterVersion: true } as const;

function isSimpleOp(op: readonly unknown[]): boolean {
  if (!isText(op[1])) return false;
  switch (op[0]) {
    case OpKind.delete:
      return op.length === 2;
    case OpKind.put:
      return (op.length === 3 || (op.length === 4 && isPositive(op[3]))) && isValue(op[2]);
    case OpKind.append:
      return op.length === 3 && isText(op[2]);
    case OpKind.deleteRange:
      return op.length === 4 && isText(op[2]) && isText(op[3]);
    case OpKind.putIf:
      return op.length === 4 && isValue(op[2]) && isCount(op[3]);
    default:
      return false;
  }
}

function isTransactionOp(op: unknown): boolean {
  return Array.isArray(op) && (op[0] === OpKind.get ? op.length === 2 && isText(op[1]) : isSimpleOp(op));
}

function isCondition(condition: unknown): boolean {
  if (!Array.isArray(condition) || condition.length !== 4) return false;
  const [key, field, relation, operand] = condition as unknown[];
  if (!isText(key) || !RELATIONS.includes(relation)) return false;
  if (field === Field.value) return isValue(operand) || operand === null;
  return isCount(field) && field < Field.value && isCount(operand);
}

const isListOf = (list: unknown, isElement: (value: unknown) => boolean): boolean =>
  Array.isArray(list) && list.length <= MAX_TRANSACTION_OPS && list.every(isElement);

const isPositive = (value: unknown): boolean => isCount(value) && value > 0;
export const isTtl = (value: unknown): boolean => isPositive(value) && (value as number) <= MAX_TTL_MS;
const isValue = (value: unknown): boolean => value instanceof Uint8Array || isText(value);

export function isQuery(question: unknown): boolean {
  if (!Array.isArray(question)) return typeof question === "string";
  const [kind, key, ...rest] = question as unknown[];
  if (kind === QueryKind.renewLease) return rest.length === 0 && isCount(key);
  if (typeof key !== "string") return false;
  switch (kind) {
    case QueryKind.entry:
    case QueryKind.changes:
      return rest.length === 1 && isCount(rest[0]);
    case QueryKind.list: {
      const [from, to, limit, keysOnly, at] = rest;
      const isSpan = typeof from === "string" && typeof to === "string";
      return rest.length === 5 && isSpan && isCount(limit) && typeof keysOnly === "boolean" && isCount(at);
    }
    default:
      return false;
  }
}

/** UTF-8 cannot carry half a surrogate pair, so it could not be part of a snapshot. */
export function isText(value: unknown): value is string {
  return typeof value === "string" && isWellFormed(value);
}

/** Which keys something reads and writes; for whole spans the prefix. A lease is known to its owner alone. */
export interface Touched {
  readonly read: readonly string[];
  readonly write: readonly string[];
}

export function touchedByQuery(question: Query): Touched {
  if (typeof question !== "string" && question[0] === QueryKind.renewLease) return { read: [], write: [] };
  return { read: [typeof question === "string" ? question : question[1]], write: [] };
}

export function touchedByWrite(op: WriteOp): Touched {
  switch (op[0]) {
    case OpKind.grant:
    case OpKind.revoke:
      return { read: [], write: [] };
    case OpKind.transaction: {
      const [, conditions, then, otherwise] = op;
      const ops = [...then, ...otherwise];
      const keys = (isRead: boolean): string[] =>
        ops.flatMap(([kind, key]) => ((kind === OpKind.get) === isRead ? key : []));
      return { read: [...conditions.map(([key]) => key), ...keys(true)], write: keys(false) };
    }
    case OpKind.putFor:
      return { read: op[5] === undefined ? [] : [op[5]], write: [op[1]] };
    default:
      return { read: [], write: [op[1]] };
  }
}

/** Locks are keys too: below this prefix, so that permissions by prefix count for them. */
export const LOCKS = "locks/";
/** Below this prefix are the jobs of `every`: the wait queue for the next period, and the last period that is done. */
export const JOBS = "every/";

/**
 * Whether a key stands in this line: the line of "jobs/" knows nothing of those in the line of "jobs/nightly/", nor of keys like
 * "jobs/.last", which hold something else.
 */
export function isInQueue(line: string, key: string): boolean {
  return key.startsWith(line) && !key.includes("/", line.length) && key[line.length] !== ".";
}
