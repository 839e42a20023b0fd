// The store's commands with etcd's semantics: nested transactions over ranges, compaction,
// and leases with any 64-bit id. Like those in commands.ts they are positional tuples, whose numbers are part of the
// log format.
//
// A transaction that goes through the log is *logged*, and every server runs it in `apply`. A *local read* does not
// enter the log: one server answers it from its own replica.

import type { StoredValue } from "./store/items/stored-value.js";
import type { Value } from "./values.js";

/** These kinds continue the numbering of `OpKind`, which includes them. */
export const EtcdKind = { etcdTxn: 14, compact: 15, etcdGrant: 16, etcdRevoke: 17 } as const;

/** A key as the store keeps it: one character (U+0000 to U+00FF) per byte, so that strings compare in byte order. */
export type ByteString = string;

/** A 64-bit integer, such as a lease id. It is a bigint only if it is not a safe integer, so equal ids are `===`. */
export type Int64 = number | bigint;

/**
 * A key with etcd's metadata. As in etcd, `version` starts again at 1 when a deleted key is created anew, whereas the
 * versions that a Clerk sees never repeat.
 *
 * The value is a string if it is valid UTF-8, and "" in a keys-only range. In the result of a local read, long text may
 * still be encoded as the store keeps it (store/items/stored-value.ts). In the result of a write, it never is.
 */
export type EtcdRow = readonly [
  key: ByteString,
  value: StoredValue,
  created: number,
  modified: number,
  version: number,
  lease: Int64,
];
export const EtcdRowAt = { key: 0, value: 1, created: 2, modified: 3, version: 4, lease: 5 } as const;

/** The enums have the numbers of etcd's wire format. */
export const CompareResult = { equal: 0, greater: 1, less: 2, notEqual: 3 } as const;
export const CompareTarget = { version: 0, created: 1, modified: 2, value: 3, lease: 4 } as const;
export const SortOrder = { none: 0, ascend: 1, descend: 2 } as const;
export const SortTarget = { key: 0, version: 1, created: 2, modified: 3, value: 4 } as const;

// A range is `key` alone if `rangeEnd` is "", all keys from `key` on if it is "\0", and otherwise [key, rangeEnd).

/** The operand is a `Value` for the target `value`, an `Int64` for `lease`, and otherwise a safe integer. */
export type EtcdCompare = readonly [
  key: ByteString,
  rangeEnd: ByteString,
  target: number,
  result: number,
  operand: Value | Int64,
];

export const StepKind = { range: 0, put: 1, delete: 2, txn: 3 } as const;
export const RangeFlag = { keysOnly: 1, countOnly: 2 } as const;
export const PutFlag = { prevKv: 1, ignoreValue: 2, ignoreLease: 4 } as const;

/** All numbers are non-negative safe integers. A limit, revision or filter of 0 means none. */
export type RangeStep = readonly [
  kind: typeof StepKind.range,
  key: ByteString,
  rangeEnd: ByteString,
  limit: number,
  revision: number,
  sortOrder: number,
  sortTarget: number,
  flags: number,
  minModified: number,
  maxModified: number,
  minCreated: number,
  maxCreated: number,
];
export const RangeStepAt = {
  key: 1,
  rangeEnd: 2,
  limit: 3,
  revision: 4,
  sortOrder: 5,
  sortTarget: 6,
  flags: 7,
  minModified: 8,
  maxModified: 9,
  minCreated: 10,
  maxCreated: 11,
} as const;
export type PutStep = readonly [kind: typeof StepKind.put, key: ByteString, value: Value, lease: Int64, flags: number];
export const PutStepAt = { key: 1, value: 2, lease: 3, flags: 4 } as const;
export type DeleteStep = readonly [
  kind: typeof StepKind.delete,
  key: ByteString,
  rangeEnd: ByteString,
  prevKv: boolean,
];
export const DeleteStepAt = { key: 1, rangeEnd: 2, prevKv: 3 } as const;
export type TxnStep = readonly [kind: typeof StepKind.txn, ...Branches];
export const TxnStepAt = { compares: 1, success: 2, failure: 3 } as const;
export type EtcdStep = RangeStep | PutStep | DeleteStep | TxnStep;
/** Every step but a nested transaction begins with its key. */
export const StepAt = { key: 1 } as const;
export type Branches = readonly [
  compares: readonly EtcdCompare[],
  success: readonly EtcdStep[],
  failure: readonly EtcdStep[],
];
export const BranchesAt = { compares: 0, success: 1, failure: 2 } as const;

export type EtcdOp =
  /** Returns an `EtcdTxnResult`. It also raises a new store from revision 0 to 1, which is etcd's first revision. */
  | readonly [kind: typeof EtcdKind.etcdTxn, ...Branches]
  /** Records that etcd's clients may no longer read or watch before `revision`. Returns the store's revision. */
  | readonly [kind: typeof EtcdKind.compact, revision: number]
  /**
   * Returns the store's revision. `owner` is the user for which a node grants the lease. It is "" if the client has no
   * user name, because it has authenticated with the secret that the cluster's nodes share.
   */
  | readonly [kind: typeof EtcdKind.etcdGrant, lease: Int64, ttlMs: number, owner: string]
  /** Returns the store's revision. */
  | readonly [kind: typeof EtcdKind.etcdRevoke, lease: Int64];

export const EtcdRevokeAt = { lease: 1 } as const;
export const CompactAt = { revision: 1 } as const;
export const EtcdTxnAt = { compares: 1, success: 2, failure: 3 } as const;
export const EtcdGrantAt = { lease: 1, ttlMs: 2, owner: 3 } as const;

/** Returns the comparisons and branches of a transaction, be it a command or a nested step. */
export function branchesOf(txn: readonly [kind: number, ...Branches]): Branches {
  return [txn[TxnStepAt.compares], txn[TxnStepAt.success], txn[TxnStepAt.failure]];
}

/**
 * The transaction of etcd's Put call. It has no comparisons, so its `failure` branch never runs and may be anything.
 */
export type EtcdPut = readonly [
  kind: typeof EtcdKind.etcdTxn,
  compares: readonly [],
  success: readonly [PutStep],
  failure: readonly EtcdStep[],
];

export function isEtcdPut(op: readonly [kind: number, ...Branches]): op is EtcdPut {
  const [, compares, success] = op;
  return compares.length === 0 && success.length === 1 && success[0]?.[0] === StepKind.put;
}

// Each step's result starts with the store's revision after that step.

/**
 * `rows` is null for a range at an earlier revision inside a logged transaction. Servers keep different amounts of
 * history, so `apply` must not depend on the history. The caller reads that range afterwards instead.
 */
export type RangeResult = readonly [revision: number, rows: readonly EtcdRow[] | null, more: boolean, count: number];
export const RangeResultAt = { revision: 0, rows: 1, more: 2, count: 3 } as const;
export type PutResult = readonly [revision: number, previous: EtcdRow | null];
export type DeleteResult = readonly [revision: number, deleted: number, previous: readonly EtcdRow[]];
export type EtcdTxnResult = readonly [revision: number, succeeded: boolean, results: readonly StepResult[]];
export const EtcdTxnResultAt = { revision: 0, succeeded: 1, results: 2 } as const;
export type StepResult = RangeResult | PutResult | DeleteResult | EtcdTxnResult;

/** The reasons why an etcd command or read fails. A failed command changes nothing. */
export const Failure = {
  /** A put keeps the value or lease of a key that does not exist. */
  keyNotFound: 1,
  leaseNotFound: 2,
  leaseExists: 3,
  compacted: 4,
  futureRevision: 5,
  /** The store would exceed its limit of bytes or keys. */
  noSpace: 6,
  /** A value would exceed the store's limit for one value. */
  valueTooLarge: 7,
  /** A logged transaction would visit more than `MAX_TXN_WORK` keys, or return more than `MAX_TXN_RESULT_BYTES`. */
  readsTooMuch: 8,
} as const;
export type Failure = (typeof Failure)[keyof typeof Failure];

/** Every result that is not a failure is an array or a number. */
export interface Failed {
  readonly failure: Failure;
}

export function isFailed(result: unknown): result is Failed {
  return typeof result === "object" && result !== null && !Array.isArray(result);
}

// These limits decide results in `apply`, so they must not change within a cluster version.

/** Maximum comparisons and steps in one transaction, with both branches and all nested transactions. */
export const MAX_TXN_STEPS = 4096;
/** Maximum levels of transactions, counting the outermost. */
export const MAX_TXN_DEPTH = 16;
/** Maximum keys that the comparisons and reads of a logged transaction may visit. That takes about ten milliseconds. */
export const MAX_TXN_WORK = 50_000;
/** Maximum bytes of a logged transaction's result, which every server caches in the client's session. */
export const MAX_TXN_RESULT_BYTES = 4 << 20;
