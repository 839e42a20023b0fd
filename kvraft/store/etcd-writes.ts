// Applies the commands of etcd-commands.ts.
//
// A transaction first evaluates all comparisons, including nested ones, on the state before its first step. It then checks the
// chosen steps, puts before ranges as etcd does, and runs them. A failure undoes everything. Its reads have a budget of keys and
// bytes, so that no command blocks the thread or fills the sessions.

import { Refused, type Refusal } from "../commands.js";
import { EtcdKind, Failure, MAX_TXN_RESULT_BYTES, MAX_TXN_WORK, PutFlag, StepKind } from "../etcd-commands.js";
import type { Branches, DeleteStep, EtcdOp, EtcdRow, EtcdStep, EtcdTxnResult, Failed } from "../etcd-commands.js";
import type { Int64, PutStep, RangeStep, StepResult, TxnStep } from "../etcd-commands.js";
import type { Value } from "../values.js";
import { boundsOfRange, choosePath, etcdRowOf, readRange, type Work } from "./etcd-ranges.js";
import { sizeOf, type Item } from "./items.js";
import { MAX_EAGER_DELETES, type Keyspace } from "./keyspace.js";
import type { WriteContext } from "./refusals.js";

/** The store, as an etcd command sees it. */
export interface EtcdTarget {
  readonly keys: Keyspace;
  revision(): number;
  put(key: string, item: Item | undefined, value: Value, lease: Int64, context: WriteContext): number | Refusal;
  deleteRange(from: string, to: string, context: WriteContext): number;
  grant(lease: Int64, ttlMs: number, owner: string, context: WriteContext): number | Refusal;
  revoke(lease: Int64, context: WriteContext): number;
  /** Returns a function that undoes all writes of the current command. */
  undo(context: WriteContext): () => void;
}

/** An upper bound on the bytes of a row in a result, without its key and value. */
const ROW_BYTES = 48;
/** Deleting or writing a key takes about this many times as long as visiting one. */
const WRITE_WORK = 4;

export function applyEtcd(op: EtcdOp, context: WriteContext, store: EtcdTarget): number | EtcdTxnResult | Failed {
  const { keys } = store;
  switch (op[0]) {
    case EtcdKind.etcdTxn:
      return new Txn(store, context).apply([op[1], op[2], op[3]]);
    case EtcdKind.compact:
      if (op[1] <= keys.compacted) return { failure: Failure.compacted };
      if (op[1] > store.revision()) return { failure: Failure.futureRevision };
      keys.compacted = op[1];
      return store.revision();
    case EtcdKind.etcdGrant:
      if (keys.leaseOf(op[1]) !== undefined) return { failure: Failure.leaseExists };
      return store.grant(op[1], op[2], op[3], context) === 1 ? store.revision() : { failure: Failure.noSpace };
    case EtcdKind.etcdRevoke:
      return store.revoke(op[1], context) === 1 ? store.revision() : { failure: Failure.leaseNotFound };
  }
}

type SimpleStep = Exclude<EtcdStep, TxnStep>;

/** Unwinds a failed transaction. It is no `Error`, because capturing a stack would cost more than the command. */
class Abort {
  readonly failure: Failure;

  constructor(failure: Failure) {
    this.failure = failure;
  }
}

function abort(failure: Failure): never {
  // eslint-disable-next-line typescript/only-throw-error -- `Txn.apply` catches it
  throw new Abort(failure);
}

class Txn {
  readonly #store: EtcdTarget;
  readonly #keys: Keyspace;
  readonly #context: WriteContext;
  /** The outcomes of the comparisons, in pre-order. */
  readonly #path: boolean[] = [];
  #work = 0;
  #bytes = 0;

  constructor(store: EtcdTarget, context: WriteContext) {
    this.#store = store;
    this.#keys = store.keys;
    this.#context = context;
  }

  apply(txn: Branches): EtcdTxnResult | Failed {
    const undo = this.#store.undo(this.#context);
    this.#keys.leases.beginTransaction();
    try {
      this.#spend(choosePath(this.#keys.items, txn, this.#path));
      const steps = flatten(txn, this.#path.toReversed(), []);
      for (const step of steps) if (step[0] === StepKind.put) this.#checkPut(step);
      for (const step of steps) if (step[0] === StepKind.range) this.#checkRange(step);
      if (steps.length > 1) this.#checkAfterLargeDelete(steps);
      return this.#run(txn, this.#path.reverse());
    } catch (error) {
      if (!(error instanceof Abort)) throw error;
      undo();
      return { failure: error.failure };
    } finally {
      this.#keys.leases.endTransaction();
    }
  }

  #checkPut([, key, value, lease, flags]: PutStep): void {
    const keeps = (flags & (PutFlag.ignoreValue | PutFlag.ignoreLease)) !== 0;
    const item = this.#keys.items.get(key);
    if (keeps && item === undefined) abort(Failure.keyNotFound);
    if (lease !== 0 && this.#keys.leaseOf(lease) === undefined) abort(Failure.leaseNotFound);
    if (sizeOf(value) > Math.max(this.#context.limits.valueBytes, item?.bytes ?? 0)) abort(Failure.valueTooLarge);
  }

  #checkRange([, , , , revision]: RangeStep): void {
    if (revision > this.#store.revision()) abort(Failure.futureRevision);
    if (revision > 0 && revision < this.#keys.compacted) abort(Failure.compacted);
  }

  /**
   * Undoing a large delete costs a step per key, so a step after one should not fail. This refuses such a step beforehand. It charges
   * their reads as if nothing were deleted, and as if each returned everything that the transaction puts.
   */
  #checkAfterLargeDelete(steps: readonly SimpleStep[]): void {
    const { items } = this.#keys;
    const sizeOfDelete = ([, key, end]: DeleteStep): number => items.countIn(...boundsOfRange(key, end));
    const deletes = steps.filter((step) => step[0] === StepKind.delete);
    const isLarge = (step: DeleteStep): boolean =>
      step[2] !== "" && this.#count(sizeOfDelete(step)) > MAX_EAGER_DELETES;
    if (!deletes.some(isLarge)) return;
    const [work, bytes] = [this.#work, this.#bytes];
    const puts = steps.filter((step) => step[0] === StepKind.put);
    const putBytes = puts.reduce((sum, [, key, value]) => sum + bytesOfRow(key, value), 0);
    for (const [i, step] of steps.entries()) {
      if (step[0] === StepKind.put) this.#checkPutAfter(step, steps.slice(0, i));
      else if (step[0] === StepKind.range) this.#rows(step);
      else if (step[3]) this.#rows(rangeOf(step));
      else this.#charge(WRITE_WORK * Math.min(this.#count(sizeOfDelete(step)), MAX_EAGER_DELETES), 0);
      if (step[0] === StepKind.range || (step[0] === StepKind.delete && step[3])) this.#charge(puts.length, putBytes);
    }
    [this.#work, this.#bytes] = [work, bytes];
  }

  #checkPutAfter([, key, value, lease, flags]: PutStep, earlier: readonly SimpleStep[]): void {
    const item = this.#keys.items.get(key);
    const isDeleted = (other: string): boolean =>
      earlier.some((step) => step[0] === StepKind.delete && isInRange(other, step[1], step[2]));
    this.#charge(WRITE_WORK + earlier.length / 16, 0);
    if (isDeleted(key) && (flags & ~PutFlag.prevKv) !== 0) abort(Failure.keyNotFound);
    if (isDeleted(key) && sizeOf(value) > this.#context.limits.valueBytes) abort(Failure.valueTooLarge);
    // A lease that is dedicated to one key ends with that key.
    const granted = this.#keys.leaseOf(lease);
    if (granted?.isOwn === true && isDeleted(granted.keyFrom("") ?? "")) abort(Failure.leaseNotFound);
    if (item !== undefined && (flags & PutFlag.prevKv) !== 0) this.#charge(0, bytesOfRow(key, item.value));
  }

  #run([, success, failure]: Branches, path: boolean[]): EtcdTxnResult {
    const succeeded = path.pop() as boolean;
    const results = (succeeded ? success : failure).map((step): StepResult => {
      if (step[0] === StepKind.txn) return this.#run([step[1], step[2], step[3]], path);
      if (step[0] === StepKind.put) return this.#put(step);
      if (step[0] === StepKind.delete) return this.#delete(step);
      return step[4] > 0 ? [this.#store.revision(), null, false, 0] : [this.#store.revision(), ...this.#rows(step)];
    });
    return [this.#store.revision(), succeeded, results];
  }

  #put(step: PutStep): StepResult {
    const [, key, value, lease, flags] = step;
    // An earlier step may have deleted the key, or the only key of a dedicated lease.
    this.#checkPut(step);
    const item = this.#keys.items.get(key);
    const previous = item !== undefined && (flags & PutFlag.prevKv) !== 0 ? etcdRowOf(item) : null;
    const next = (flags & PutFlag.ignoreValue) === 0 ? value : (item as Item).value;
    // Keeping a value copies it.
    const copied = (flags & PutFlag.ignoreValue) === 0 ? 0 : (item as Item).bytes / 1024;
    this.#charge(WRITE_WORK + copied, previous === null ? 0 : bytesOfRow(key, previous[1]));
    const nextLease = (flags & PutFlag.ignoreLease) === 0 ? lease : (item as Item).lease;
    const result = this.#store.put(key, item, next, nextLease, this.#context);
    if (typeof result !== "number") abort(result[0] === Refused.valueBytes ? Failure.valueTooLarge : Failure.noSpace);
    return [this.#store.revision(), previous];
  }

  #delete(step: DeleteStep): StepResult {
    const previous = step[3] ? this.#rows(rangeOf(step))[0] : [];
    const bounds = boundsOfRange(step[1], step[2]);
    this.#charge(WRITE_WORK * Math.min(this.#count(this.#keys.items.countIn(...bounds)), MAX_EAGER_DELETES), 0);
    const deleted = this.#store.deleteRange(...bounds, this.#context);
    return [this.#store.revision(), deleted, previous];
  }

  #rows(step: RangeStep): [rows: EtcdRow[], more: boolean, count: number] {
    const result = this.#spend(readRange(this.#keys.items, step));
    for (const [key, value] of result[0]) this.#charge(0, bytesOfRow(key, value));
    return result;
  }

  /** Charges the work of counting this many keys by blocks. */
  #count(keys: number): number {
    this.#charge(keys / 1024, 0);
    return keys;
  }

  #spend<T>(work: Work<T>): T {
    for (let next = work.next(); ; next = work.next()) {
      if (next.done === true) return next.value;
      this.#charge(next.value, 0);
    }
  }

  #charge(work: number, bytes: number): void {
    this.#work += work;
    this.#bytes += bytes;
    if (this.#work > MAX_TXN_WORK || this.#bytes > MAX_TXN_RESULT_BYTES) abort(Failure.readsTooMuch);
  }
}

/** Lists the steps of the chosen branches in the order in which they run. `path` is reversed, and is used up. */
function flatten([, success, failure]: Branches, path: boolean[], into: SimpleStep[]): SimpleStep[] {
  for (const step of path.pop() === true ? success : failure) {
    if (step[0] === StepKind.txn) flatten([step[1], step[2], step[3]], path, into);
    else into.push(step);
  }
  return into;
}

function rangeOf([, key, rangeEnd]: DeleteStep): RangeStep {
  return [StepKind.range, key, rangeEnd, 0, 0, 0, 0, 0, 0, 0, 0, 0];
}

function isInRange(key: string, start: string, rangeEnd: string): boolean {
  return rangeEnd === "" ? key === start : key >= start && (rangeEnd === "\0" || key < rangeEnd);
}

/** A byte of a key above 0x7f takes two in a result. */
function bytesOfRow(key: string, value: Value): number {
  return ROW_BYTES + 2 * key.length + sizeOf(value);
}
