// Validates the requests of the KV service and converts them to the store's tuples.
//
// Clients see which error comes first, so the checks run in etcd's order. Every tuple that is returned passes
// kvraft/etcd-checks.ts: the leader refuses a whole batch for one invalid command, and a batch holds the calls of many
// clients.

import { CompareResult, CompareTarget, MAX_TXN_DEPTH, MAX_TXN_STEPS, PutFlag, RangeFlag } from "../kvraft/internal.js";
import { SortOrder, SortTarget, StepKind } from "../kvraft/internal.js";
import type { Branches, DeleteStep, EtcdCompare, EtcdStep, PutStep, RangeStep } from "../kvraft/internal.js";
import { etcdError } from "./errors.js";
import { checkDuplicates } from "./kv-duplicates.js";
import type * as M from "./messages.js";

/** The defaults for the ranges that the node itself reads: serializable, without a limit, an order or a filter. */
export const LOCAL_RANGE: M.RangeRequest = {
  key: "",
  rangeEnd: "",
  limit: 0,
  revision: 0,
  sortOrder: SortOrder.none,
  sortTarget: SortTarget.key,
  serializable: true,
  keysOnly: false,
  countOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

/**
 * etcd's default for `--max-txn-ops`. It limits each list of a transaction (compares, success, failure). A nested
 * transaction's limit is its parent's limit minus the length of the parent's longest list.
 */
const MAX_TXN_OPS = 128;
/**
 * The longest key that a client may put. It stays well below 16,384 characters, from which on V8 hashes a string by its
 * length alone. With a Map of such keys, applying a log entry would take quadratic time.
 */
export const MAX_KEY_BYTES = 8 << 10;

const isUpTo = (value: number, max: number): boolean => value >= 0 && value <= max;
const orZero = (value: number): number => (value > 0 ? value : 0);

export function rangeStepOf(request: M.RangeRequest): RangeStep {
  const { key, maxCreateRevision, maxModRevision, sortOrder, sortTarget } = request;
  if (key === "") throw etcdError("emptyKey");
  if (!isUpTo(sortOrder, SortOrder.descend) || !isUpTo(sortTarget, SortTarget.value)) {
    throw etcdError("invalidSortOption");
  }
  // A negative limit, revision or minimum means none, but a negative maximum filters out every key. The tuple takes no
  // negative numbers, so it expresses that as a minimum revision that no key reaches.
  const matchesNothing = maxModRevision < 0 || maxCreateRevision < 0;
  return [
    StepKind.range,
    key,
    request.rangeEnd,
    orZero(request.limit),
    orZero(request.revision),
    sortOrder,
    sortTarget,
    (request.keysOnly ? RangeFlag.keysOnly : 0) | (request.countOnly ? RangeFlag.countOnly : 0),
    matchesNothing ? Number.MAX_SAFE_INTEGER : orZero(request.minModRevision),
    orZero(maxModRevision),
    orZero(request.minCreateRevision),
    orZero(maxCreateRevision),
  ];
}

export function putStepOf({ key, value, lease, prevKv, ignoreValue, ignoreLease }: M.PutRequest): PutStep {
  if (key === "") throw etcdError("emptyKey");
  if (key.length > MAX_KEY_BYTES) throw etcdError("requestTooLarge");
  if (ignoreValue && value.length > 0) throw etcdError("valueProvided");
  if (ignoreLease && lease !== 0) throw etcdError("leaseProvided");
  const keeps = (ignoreValue ? PutFlag.ignoreValue : 0) | (ignoreLease ? PutFlag.ignoreLease : 0);
  // `|| 0` turns -0, which the leader would refuse as a lease id, into 0.
  return [StepKind.put, key, value, lease || 0, keeps | (prevKv ? PutFlag.prevKv : 0)];
}

export function deleteStepOf({ key, rangeEnd, prevKv }: M.DeleteRangeRequest): DeleteStep {
  if (key === "") throw etcdError("emptyKey");
  return [StepKind.delete, key, rangeEnd, prevKv];
}

/** A valid transaction. Apart from `branches`, the fields describe both branches at every depth. */
export class ParsedTxn {
  readonly branches: Branches;
  readonly compares: EtcdCompare[] = [];
  readonly ranges: RangeStep[] = [];
  readonly writes: (PutStep | DeleteStep)[] = [];
  readonly #compacted: () => number;
  /** The number of compares and steps that have been parsed. */
  #opCount = 0;
  #serializableRanges = 0;

  /** `compacted` returns the revision of the last compaction. @throws EtcdError if the request is invalid. */
  constructor(request: M.TxnRequest, compacted = (): number => -1, maxOps = MAX_TXN_OPS) {
    this.#compacted = compacted;
    this.branches = this.#branchesOf(request, maxOps, 1);
    if (this.writes.length < 2) return;
    const [, success, failure] = this.branches;
    checkDuplicates(success);
    checkDuplicates(failure);
  }

  /** Whether the client accepts stale data. A transaction without ranges cannot say so, and is linearizable. */
  get isSerializable(): boolean {
    return this.ranges.length > 0 && this.#serializableRanges === this.ranges.length;
  }

  #branchesOf({ compare, success, failure }: M.TxnRequest, maxOps: number, depth: number): Branches {
    const opsLeft = maxOps - Math.max(compare.length, success.length, failure.length);
    this.#opCount += compare.length + success.length + failure.length;
    if (opsLeft < 0 || depth > MAX_TXN_DEPTH || this.#opCount > MAX_TXN_STEPS) throw etcdError("tooManyOps");
    const compares = compare.map(compareOf);
    this.compares.push(...compares);
    const stepOf = (op: M.RequestOp): EtcdStep => this.#stepOf(op, opsLeft, depth);
    return [compares, success.map(stepOf), failure.map(stepOf)];
  }

  #stepOf(op: M.RequestOp, opsLeft: number, depth: number): EtcdStep {
    const { requestRange, requestPut, requestDeleteRange, requestTxn } = op;
    if (requestTxn !== null) return [StepKind.txn, ...this.#branchesOf(requestTxn, opsLeft, depth + 1)];
    if (requestPut !== null) return pushed(this.writes, putStepOf(requestPut));
    if (requestDeleteRange !== null) return pushed(this.writes, deleteStepOf(requestDeleteRange));
    // This is etcd's error for an empty step.
    if (requestRange === null) throw etcdError("keyNotFound");
    if (requestRange.serializable) this.#serializableRanges++;

    // Inside a transaction, etcd refuses a negative revision as compacted, but a step cannot hold a negative number.
    // If the store has been compacted beyond revision 1, the step asks for revision 1, which fails with the same error.
    // If it has not, no revision can fail that way, and the step reads the latest revision.
    const isCompacted = requestRange.revision < 0 && this.#compacted() > 1;
    return pushed(this.ranges, rangeStepOf(isCompacted ? { ...requestRange, revision: 1 } : requestRange));
  }
}

function pushed<T>(list: T[], element: T): T {
  list.push(element);
  return element;
}

/** The field of a comparison that holds the operand, for each `CompareTarget`. */
const OPERANDS = ["version", "createRevision", "modRevision", "value", "lease"] as const;

function compareOf(compare: M.Compare): EtcdCompare {
  const { key, rangeEnd, result, target } = compare;
  if (key === "") throw etcdError("emptyKey");
  const field = OPERANDS[target];
  const isKnownResult = isUpTo(result, CompareResult.notEqual);
  if (field !== undefined && isKnownResult) {
    // `|| 0` turns -0 into 0, as in `putStepOf`.
    if (field === "lease") return [key, rangeEnd, target, result, compare.lease || 0];
    return [key, rangeEnd, target, result, compare[field]];
  }

  // The target or the operator (`result`) is unknown. A comparison of the key's version imitates etcd's outcome.
  const never: EtcdCompare = [key, rangeEnd, CompareTarget.version, CompareResult.less, 0];
  const always: EtcdCompare = [key, rangeEnd, CompareTarget.version, CompareResult.greater, -1];
  const ifKeyExists: EtcdCompare = [key, rangeEnd, CompareTarget.version, CompareResult.greater, 0];
  if (!isKnownResult) return field === "value" ? ifKeyExists : always;
  // For an unknown target, etcd takes the two sides to be equal.
  return result === CompareResult.equal ? always : never;
}
