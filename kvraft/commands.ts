import { isCount } from "../runtime/index.js";
import { isEtcdOp, isLeaseId } from "./etcd-checks.js";
import { EtcdKind, type EtcdOp, type EtcdTxnResult, type Failed, type Int64 } from "./etcd-commands.js";
import { isText, isTtl, isValue, type Value } from "./values.js";

export { isText, isTtl, MAX_TTL_MS, type Value } from "./values.js";

// The store's commands, queries and results, with their validation.
//
// They are sent and stored as positional tuples of numbers and strings, because a small cluster may limit its log to a few
// thousand bytes. The numeric kinds are part of the log format and never change their meaning.

/** The kinds of writes. The kind is the first element of a write's tuple. */
export const OpKind = {
  /** @deprecated Use `QueryKind`. Only logs of 0.1.0 (39510c9) hold this kind, and it is not a write. */
  read: 0,
  put: 1,
  append: 2,
  delete: 3,
  putIf: 4,
  deleteRange: 5,
  transaction: 6,
  /** Grants a lease. Keys attached to it are deleted when it expires or is revoked. */
  grant: 7,
  /** Revokes a lease and deletes its keys. */
  revoke: 8,
  /** Puts a key with a TTL, by granting a dedicated lease for it. */
  putFor: 9,
  /** Reads a key. Valid only within a transaction. */
  get: 10,
  /** Revokes leases whose TTL has run out. Only leaders propose it, from cluster version 2 on. */
  expire: 11,
  /**
   * Advances the lease clock: the replicated elapsed time from which a new leader computes the remaining TTLs. Only leaders write
   * it, from cluster version 2 on.
   */
  checkpoint: 12,
  /** Adds an integer to the one that a key holds as text, from cluster version 2 on. */
  increment: 13,
  ...EtcdKind,
} as const;

/**
 * A write to one key or a range of keys, which can stand alone or be part of a transaction. With `ttlMs`, `lease` is the id of a
 * new lease that is dedicated to the key. That form, and a putIf with any lease, need cluster version 2.
 */
export type SimpleOp =
  | readonly [kind: typeof OpKind.put, key: string, value: Value, lease?: number, ttlMs?: number]
  | readonly [kind: typeof OpKind.append, key: string, text: string]
  | readonly [kind: typeof OpKind.delete, key: string]
  | readonly [kind: typeof OpKind.putIf, key: string, value: Value, version: number, lease?: number, ttlMs?: number]
  | readonly [kind: typeof OpKind.deleteRange, ...Span];

/**
 * The keys that start with `prefix`, from `from` (inclusive) to `to` (exclusive; "" means unbounded). Keys are ordered by
 * their bytes from cluster version 2 on, and before that by UTF-16 code units, as JavaScript compares strings.
 */
export type Span = readonly [prefix: string, from: string, to: string];

/** One comparison of a transaction. The `then` branch runs if all of them hold. An absent key has version and revisions 0. */
export type Condition = readonly [key: string, field: Field, relation: Relation, operand: number | Value | null];
export const Field = { version: 0, created: 1, modified: 2, value: 3 } as const;
export type Field = (typeof Field)[keyof typeof Field];
/** Marks a `RangeCondition`, in the position of a condition's field. */
export const RANGE = 4;
/**
 * The condition that a range has not changed since `revision`, from cluster version 2 on: it still has `count` keys, and none of
 * them was modified later. An insert fails the second test, and a delete without an insert the first.
 */
export type RangeCondition = readonly [
  prefix: string,
  field: typeof RANGE,
  count: number,
  revision: number,
  from: string,
  to: string,
];
/** The comparison operator in a condition of a transaction. */
export type Relation = "=" | "!=" | "<" | ">";

/** One operation in a branch of a transaction: a write, or a read of one key. */
export type TransactionOp = SimpleOp | readonly [kind: typeof OpKind.get, key: string];

/** A command of the key/value store, in the form in which it is sent and stored in the log. */
export type WriteOp =
  | SimpleOp
  | EtcdOp
  | readonly [
      kind: typeof OpKind.transaction,
      conditions: readonly (Condition | RangeCondition)[],
      then: readonly TransactionOp[],
      otherwise: readonly TransactionOp[],
    ]
  /**
   * The client picks a random lease id. From cluster version 2 on the leader adds the caller as `owner`; clients may not send
   * it.
   */
  | readonly [kind: typeof OpKind.grant, lease: number, ttlMs: number, owner?: string]
  | readonly [kind: typeof OpKind.revoke, lease: number]
  | readonly [kind: typeof OpKind.increment, key: string, by: number]
  /** If `queue` is given, the result also counts the other keys in the wait queue with that prefix. */
  | readonly [kind: typeof OpKind.putFor, key: string, value: Value, lease: number, ttlMs: number, queue?: string];

/** Writes that the leader proposes without a client request. `term` is that leader's term. */
export type LeaderOp =
  | readonly [kind: typeof OpKind.expire, term: number, leases: readonly Int64[]]
  | readonly [kind: typeof OpKind.checkpoint, term: number, clockMs: number, renewed: readonly Int64[]];

/** The reasons why the store refuses a write. A refused write changes nothing. */
export const Refused = {
  /** The value would exceed the size limit. */
  valueBytes: 1,
  /** The store would exceed its byte limit. */
  stateBytes: 2,
  /** The store would exceed its key limit. */
  keys: 3,
  /** A string cannot be appended to bytes. */
  notText: 4,
  /** The lease does not exist, or the id of a new lease is already in use. */
  lease: 5,
  /** The transaction would read more bytes than allowed. */
  readBytes: 6,
  /** The value to increment is not an integer. */
  notInteger: 7,
  /** The result of an increment would not be a safe integer. */
  overflow: 8,
  /** The store has become part of a sharded store, and takes only routed writes. */
  sharded: 9,
} as const;

/** The result of a refused write. `wanted` is the number of bytes or keys that it would have reached, and `limit` the maximum. */
export type Refusal = readonly [why: (typeof Refused)[keyof typeof Refused], wanted: number, limit: number];

/** A transaction's result: whether its conditions held, the revision that it created or read, and each operation's result. */
export type TransactionResult = readonly [
  isTrue: boolean,
  revision: number,
  results: readonly (number | KeyValue | null)[],
];

/**
 * The result of an operation within a transaction:
 * - put, append: the new version.
 * - delete: the deleted version, or 0 if the key was absent.
 * - putIf: the new version, or on a mismatch the negated stored version (0 if the key is absent).
 * - deleteRange: the number of deleted keys.
 */
export type Effect = number;

/**
 * The result of a write. It names the revision that the write created, or the current revision if it changed nothing. Plain
 * writes return nothing else, which keeps the results cached in sessions small.
 * - put, append, putFor: the revision.
 * - delete: the revision, negated if the key was absent.
 * - putIf, deleteRange, putFor with a queue: the revision and the effect.
 * - increment: the revision and the new number.
 * - grant, revoke: 1, or 0 if the lease was already granted or revoked.
 */
export type WriteResult =
  | number
  | readonly [revision: number, effect: Effect]
  | Refusal
  | TransactionResult
  | EtcdTxnResult
  | Failed;

/** The wire form of an `Entry`. The value is null in a keys-only list. */
export type KeyValue = readonly [key: string, value: Value | null, version: number, created: number, modified: number];

// ---- queries ----------------------------------------------------------------------------------------------------------------

/** The kinds of queries. The numbers from 5 to 8 belong to watch streams; see stream-protocol.ts. */
export const QueryKind = {
  entry: 1,
  list: 2,
  changes: 3,
  renewLease: 4,
  /** @deprecated Use `renewLease`. */
  keepLease: 4,
  readIndex: 9,
  leaseTtl: 10,
} as const;

/**
 * A read-only request. A bare key reads its value and version. `at` is the revision to read at, or 0 for the latest. `changes`
 * is a long poll: it waits until a key with the prefix has changed at revision `from` or later.
 */
export type Query =
  | string
  | readonly [kind: typeof QueryKind.entry, key: string, at: number]
  | readonly [kind: typeof QueryKind.list, ...span: Span, limit: number, keysOnly: boolean, at: number]
  /** If `from` is 0, the query returns the next revision immediately, which is where a new watch starts. */
  | readonly [kind: typeof QueryKind.changes, prefix: string, from: number]
  /**
   * A keep-alive: resets the lease to its full TTL and returns that, or 0 if it has ended. The replicated state does not
   * change.
   */
  | readonly [kind: typeof QueryKind.renewLease, lease: Int64]
  /** ReadIndex for a follower: returns the leader's applied index. A replica that has applied it may read linearizably. */
  | readonly [kind: typeof QueryKind.readIndex]
  /** Returns the milliseconds that a lease has left and its full TTL, or null if it has ended. */
  | readonly [kind: typeof QueryKind.leaseTtl, lease: Int64];

/** Returns the revision at or from which a query reads, or 0 if it names none. */
export function revisionOf(query: Query): number {
  if (typeof query === "string") return 0;
  return query[0] === QueryKind.list ? query[6] : (query[2] ?? 0);
}

/** The result of reading one key: its value and version, or null if the key does not exist. */
export type ReadResult = readonly [value: Value, version: number] | null;
/** From cluster version 2 on, a key with a lease also has that lease's TTL, and its id unless it is dedicated to the key. */
export type EntryResult = readonly [revision: number, row: KeyValue | null, ttlMs?: number, lease?: number];
/**
 * One page of a list, and the revision at which it was read. From cluster version 2 on, a full page at the latest revision also has
 * the number of keys in the whole span (0 means unknown). A server of that version sets `isByteOrder` if a bound or the page's last
 * key `dependsOnOrder`, so that a client notices when the order changes between two pages.
 */
export type ListResult = readonly [
  revision: number,
  rows: readonly KeyValue[],
  hasMore: boolean,
  total?: number,
  isByteOrder?: true,
];
/** One change to a key. A tuple with only the key means that it was deleted. */
export type ChangeRow = KeyValue | readonly [key: string];
export type RevisionRow = readonly [revision: number, ...changes: ChangeRow[]];
/** One page of changes. `next` is the revision to request next. */
export type ChangesResult = readonly [next: number, changes: readonly RevisionRow[]];
/** The result if the requested revision has been compacted: the oldest available revision. */
export type Compacted = readonly [oldest: number];
export type LeaseTtlResult = readonly [remainingMs: number, ttlMs: number] | null;
/** The result of any query to the key/value store, in its wire form. */
export type QueryResult = number | ReadResult | EntryResult | ListResult | ChangesResult | Compacted | LeaseTtlResult;

// ---- checks -------------------------------------------------------------------------------------------------------------------

export const MAX_TRANSACTION_OPS = 1024;
/** Maximum range conditions in one transaction. Each costs a step per block of keys in its range. */
export const MAX_TRANSACTION_RANGES = 128;
export const MAX_TRANSACTION_BYTES = 16 << 20;
/** Maximum bytes that the operations of one transaction may read, because every server caches the result in the session. */
export const MAX_READ_BYTES = 1 << 20;
/** The longest TTL of cluster version 1: about 24 days. */
const MAX_V1_TTL_MS = 2 ** 31 - 1;
const RELATIONS: readonly unknown[] = ["=", "!=", "<", ">"] satisfies Relation[];

/** Validates a write from a client. The store must be able to apply and snapshot every write that passes. */
export function isWriteOp(op: unknown): boolean {
  if (!Array.isArray(op)) return false;
  switch (op[0]) {
    case OpKind.transaction:
      return (
        op.length === 4 &&
        isListOf(op[1], isCondition) &&
        (op[1] as RangeCondition[]).filter(isRange).length <= MAX_TRANSACTION_RANGES &&
        isListOf(op[2], isTransactionOp) &&
        isListOf(op[3], isTransactionOp)
      );
    case OpKind.grant:
      return op.length === 3 && isPositive(op[1]) && isTtl(op[2]);
    case OpKind.revoke:
      return op.length === 2 && isPositive(op[1]);
    case OpKind.increment:
      return op.length === 3 && isText(op[1]) && Number.isSafeInteger(op[2]);
    case OpKind.putFor:
      return (
        (op.length === 5 || (op.length === 6 && isText(op[5]))) &&
        isText(op[1]) &&
        isValue(op[2]) &&
        isPositive(op[3]) &&
        isTtl(op[4])
      );
    default:
      return op[0] > OpKind.increment ? isEtcdOp(op) : isSimpleOp(op);
  }
}

/** Returns the lowest cluster version in which every node accepts this write. */
export function minClusterVersion(op: WriteOp | LeaderOp): number {
  if (op[0] === OpKind.expire || op[0] === OpKind.checkpoint) return 2;
  if (op[0] >= OpKind.increment || hasNewLeaseForm(op)) return 2;
  if (op[0] === OpKind.transaction)
    return op[1].some(isRange) || op[2].some(hasNewLeaseForm) || op[3].some(hasNewLeaseForm) ? 2 : 1;
  const ttlMs = op[0] === OpKind.grant ? op[2] : op[0] === OpKind.putFor ? op[4] : 0;
  return ttlMs > MAX_V1_TTL_MS ? 2 : 1;
}

function hasNewLeaseForm(op: WriteOp | TransactionOp): boolean {
  return (op[0] === OpKind.put || op[0] === OpKind.putIf) && op.length > 4;
}

export function isRange(condition: Condition | RangeCondition): condition is RangeCondition {
  return condition[1] === RANGE;
}

/** Returns the id of the lease that a put or putIf names, whether it exists or is new. */
export function leaseOfPut(op: WriteOp | TransactionOp): number | undefined {
  return op[0] === OpKind.put ? op[3] : op[0] === OpKind.putIf ? op[4] : undefined;
}

/** Returns the TTL of a put or putIf that grants a dedicated lease. */
export function ttlOfPut(op: TransactionOp): number | undefined {
  return op[0] === OpKind.put ? op[4] : op[0] === OpKind.putIf ? op[5] : undefined;
}

/** Lets a client hold back the writes that the cluster version does not allow yet. */
export const VERSION_GATE = { minRules: minClusterVersion, followsClusterVersion: true } as const;

function isSimpleOp(op: readonly unknown[]): boolean {
  if (!isText(op[1])) return false;
  switch (op[0]) {
    case OpKind.delete:
      return op.length === 2;
    case OpKind.put:
      return endsWithLease(op, 3) && isValue(op[2]);
    case OpKind.append:
      return op.length === 3 && isText(op[2]);
    case OpKind.deleteRange:
      return op.length === 4 && isText(op[2]) && isText(op[3]);
    case OpKind.putIf:
      return endsWithLease(op, 4) && isValue(op[2]) && isCount(op[3]);
    default:
      return false;
  }
}

/** Whether a write ends at index `at`, or has only a lease and an optional TTL from there on. */
function endsWithLease(op: readonly unknown[], at: number): boolean {
  return (
    op.length === at || (isPositive(op[at]) && (op.length === at + 1 || (op.length === at + 2 && isTtl(op[at + 1]))))
  );
}

function isTransactionOp(op: unknown): boolean {
  return Array.isArray(op) && (op[0] === OpKind.get ? op.length === 2 && isText(op[1]) : isSimpleOp(op));
}

function isCondition(condition: unknown): boolean {
  if (!Array.isArray(condition)) return false;
  if (condition[1] === RANGE) {
    const [prefix, , count, revision, from, to] = condition as unknown[];
    return condition.length === 6 && [prefix, from, to].every(isText) && isCount(count) && isCount(revision);
  }
  if (condition.length !== 4) return false;
  const [key, field, relation, operand] = condition as unknown[];
  if (!isText(key) || !RELATIONS.includes(relation)) return false;
  if (field === Field.value) return isValue(operand) || operand === null;
  return isCount(field) && field < Field.value && isCount(operand);
}

const isListOf = (list: unknown, isElement: (value: unknown) => boolean): boolean =>
  Array.isArray(list) && list.length <= MAX_TRANSACTION_OPS && list.every(isElement);

const isPositive = (value: unknown): boolean => isCount(value) && value > 0;

export function isQuery(query: unknown): boolean {
  if (!Array.isArray(query)) return typeof query === "string";
  const [kind, key, ...rest] = query as unknown[];
  if (kind === QueryKind.readIndex) return query.length === 1;
  if (kind === QueryKind.renewLease || kind === QueryKind.leaseTtl) return rest.length === 0 && isLeaseId(key);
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

/**
 * The keys that a request reads and writes, for permission checks. A range is represented by its prefix. Lease operations list
 * no keys: server/lease-guard.ts checks them against the keys of the lease.
 */
export interface Touched {
  readonly read: readonly string[];
  readonly write: readonly string[];
}

export function touchedByQuery(query: Query): Touched {
  const key = typeof query === "string" ? query : query[1];
  return { read: typeof key === "string" ? [key] : [], write: [] };
}

export function touchedByWrite(op: WriteOp): Touched {
  switch (op[0]) {
    case OpKind.grant:
    case OpKind.revoke:
      return { read: [], write: [] };
    // A node checks these for its etcd clients. Any other caller needs the right to every key.
    case OpKind.etcdTxn:
    case OpKind.compact:
    case OpKind.etcdGrant:
    case OpKind.etcdRevoke:
      return { read: [""], write: [""] };
    case OpKind.transaction: {
      const [, conditions, then, otherwise] = op;
      const ops = [...then, ...otherwise];
      const keys = (isRead: boolean): string[] =>
        ops.flatMap(([kind, key]) => ((kind === OpKind.get) === isRead ? key : []));
      return { read: [...conditions.map(([key]) => key), ...keys(true)], write: keys(false) };
    }
    case OpKind.increment:
      return { read: [op[1]], write: [op[1]] };
    case OpKind.putFor:
      return { read: op[5] === undefined ? [] : [op[5]], write: [op[1]] };
    default:
      return { read: [], write: [op[1]] };
  }
}

/** The prefix of all lock keys. Locks are ordinary keys, so permissions by prefix apply to them. */
export const LOCKS = "locks/";
/** The prefix of the keys of periodic jobs (`Clerk.every`): each job's wait queue and its last completed period. */
export const JOBS = "every/";

/**
 * Whether a key is a member of the wait queue with this prefix. The queue "jobs/" excludes the keys of the nested queue
 * "jobs/nightly/", and metadata keys such as "jobs/.last".
 */
export function isInQueue(queue: string, key: string): boolean {
  return key.startsWith(queue) && !key.includes("/", queue.length) && key[queue.length] !== ".";
}
