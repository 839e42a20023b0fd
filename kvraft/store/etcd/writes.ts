// Applies the commands of etcd's API (kvraft/etcd-commands.ts) to the store: transactions, compaction and leases.
//
// A transaction first evaluates all comparisons, including nested ones, on the state before its first step. It then
// checks the chosen steps, puts before ranges as etcd does, and runs them. A failure undoes everything. Its reads have
// a budget of keys and bytes, so that no command holds up the log for long or fills the sessions, which cache each
// result.
//
// `#charge` spends that budget, which is the same on every replica. The imported `charge` and `mustPause` only decide
// when a generator yields, so that the server can pause a long command.

import { charge, KeyMap, mustPause, someInSteps, type Steps } from "../../../runtime/index.js";
import { Refused, type Refusal } from "../../commands.js";
import {
  branchesOf,
  CompactAt,
  DeleteStepAt,
  EtcdGrantAt,
  EtcdKind,
  EtcdRevokeAt,
  EtcdRowAt,
  Failure,
  MAX_TXN_RESULT_BYTES,
  MAX_TXN_WORK,
  PutFlag,
  PutStepAt,
  RangeStepAt,
  StepKind,
} from "../../etcd-commands.js";
import type { Branches, DeleteStep, EtcdOp, EtcdRow, EtcdStep, EtcdTxnResult, Failed } from "../../etcd-commands.js";
import type { EtcdPut, Int64, PutStep, RangeStep, StepResult, TxnStep } from "../../etcd-commands.js";
import { sizeOf, type Item, type ValueObserver } from "../items/items.js";
import { maxGrowthOf } from "../items/footprint.js";
import { MAX_EAGER_DELETES, type Keyspace } from "../keyspace.js";
import type { WriteContext } from "../refusals.js";
import { fromStored, type StoredValue } from "../items/stored-value.js";
import { boundsOfRange, choosePath, etcdRowOf, findRange, isKeysOnly, type Keys, type Work } from "./ranges.js";
import { UntouchedKeys } from "./untouched-keys.js";

/** The store, as an etcd command sees it. */
export interface EtcdTarget {
  readonly keys: Keyspace;
  readonly onValue: ValueObserver;
  revision(): number;
  put(key: string, item: Item | undefined, value: StoredValue, lease: Int64, context: WriteContext): number | Refusal;
  deleteRange(from: string, to: string, context: WriteContext): Steps<number>;
  grant(lease: Int64, ttlMs: number, owner: string, context: WriteContext): Steps<number | Refusal>;
  revoke(lease: Int64, context: WriteContext): Steps<number>;
  /** Returns a function that undoes all writes of the current command. */
  undo(context: WriteContext): () => Steps;
}

/** An upper bound on the bytes of a row in a result, without its key and value. */
const ROW_BYTES = 48;
/** The work of putting a key, and of deleting a key in a range. Visiting a key counts as 1. */
const WRITE_WORK = 4;
const DELETE_WORK = 8;

export function* applyEtcd(
  op: EtcdOp,
  context: WriteContext,
  store: EtcdTarget,
): Steps<number | EtcdTxnResult | Failed> {
  const { keys } = store;
  switch (op[0]) {
    case EtcdKind.etcdTxn:
      return yield* new Txn(store, context).apply(branchesOf(op));
    case EtcdKind.compact:
      if (op[CompactAt.revision] <= keys.compacted) return { failure: Failure.compacted };
      if (op[CompactAt.revision] > store.revision()) return { failure: Failure.futureRevision };
      keys.compacted = op[CompactAt.revision];
      return store.revision();
    case EtcdKind.etcdGrant:
      if (keys.leaseOf(op[EtcdGrantAt.lease]) !== undefined) return { failure: Failure.leaseExists };
      return (yield* store.grant(op[EtcdGrantAt.lease], op[EtcdGrantAt.ttlMs], op[EtcdGrantAt.owner], context)) === 1
        ? store.revision()
        : { failure: Failure.noSpace };
    case EtcdKind.etcdRevoke:
      return (yield* store.revoke(op[EtcdRevokeAt.lease], context)) === 1
        ? store.revision()
        : { failure: Failure.leaseNotFound };
  }
}

/** Like `applyEtcd` for a single put, which never pauses. A put that fails has changed nothing, so it needs no undo. */
export function applyEtcdPut([, , [step]]: EtcdPut, context: WriteContext, store: EtcdTarget): EtcdTxnResult | Failed {
  try {
    const result = new Txn(store, context).put(step);
    return [store.revision(), true, [result]];
  } catch (error) {
    if (!(error instanceof Abort)) throw error;
    return { failure: error.failure };
  }
}

type SimpleStep = Exclude<EtcdStep, TxnStep>;
/** A key that a dry run has put. */
type Written = Pick<Item, "bytes" | "lease">;

/** Unwinds a failed transaction. It is no `Error`, because capturing a stack would cost more than the command. */
class Abort {
  readonly failure: Failure;

  constructor(failure: Failure) {
    this.failure = failure;
  }
}

function abort(failure: Failure): never {
  // eslint-disable-next-line typescript/only-throw-error -- `Txn.apply` and `applyEtcdPut` catch it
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

  *apply(txn: Branches): Steps<EtcdTxnResult | Failed> {
    const undo = this.#store.undo(this.#context);
    this.#keys.leases.beginTransaction();
    let result: EtcdTxnResult | Failed;
    try {
      yield* this.#spend(choosePath(this.#keys.items.lazy(), txn, this.#path, this.#store.onValue));
      const steps = flatten(txn, this.#path.toReversed(), []);
      for (const step of steps) {
        if (step[0] === StepKind.put) this.#checkPut(step);
        if (mustPause()) yield;
      }
      for (const step of steps) if (step[0] === StepKind.range) this.#checkRange(step);
      if (steps.length > 1) yield* this.#checkAfterLargeDelete(steps);
      result = yield* this.#run(txn, this.#path.reverse());
    } catch (error) {
      if (!(error instanceof Abort)) throw error;
      yield* undo();
      result = { failure: error.failure };
    }
    yield* this.#keys.leases.endTransactionInSteps();
    return result;
  }

  #checkPut([, key, value, lease, flags]: PutStep): void {
    // With these flags, the put keeps the key's present value or lease.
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
   * Undoing deletes costs a step per key, so no step should fail after many keys are deleted. This dry run refuses such
   * a step beforehand. It charges each read for the keys that earlier steps leave untouched, and for all that they put
   * into its range.
   */
  *#checkAfterLargeDelete(steps: readonly SimpleStep[]): Steps {
    const { items } = this.#keys;
    let count = 0;
    const sizeOfDelete = ([, key, end]: DeleteStep): number => this.#count(items.countIn(...boundsOfRange(key, end)));
    const makesLarge = (step: SimpleStep): boolean =>
      step[0] === StepKind.delete &&
      step[DeleteStepAt.rangeEnd] !== "" &&
      (count += sizeOfDelete(step)) > MAX_EAGER_DELETES;
    if (!(yield* someInSteps(steps, makesLarge))) return;
    const work = this.#work;
    const bytes = this.#bytes;
    // The dry run changes nothing. `untouched` shows the keys that no step has written or deleted so far, and `written`
    // has those that the steps have put.
    const untouched = new UntouchedKeys(items.lazy(), () => this.#charge(WRITE_WORK, 0));
    const written = new KeyMap<Written>();
    const chargeWritten = (step: RangeStep): void => {
      this.#charge(written.size / 16, 0);
      for (const [key, { bytes: valueBytes }] of written) {
        if (isInRange(key, step[RangeStepAt.key], step[RangeStepAt.rangeEnd])) {
          this.#charge(1, bytesOfRow(key, "") + valueBytes);
        }
      }
    };
    for (const step of steps) {
      if (mustPause()) yield;
      if (step[0] === StepKind.put) {
        written.set(step[PutStepAt.key], this.#dryPut(step, untouched, written));
        untouched.touch(...boundsOfRange(step[PutStepAt.key], ""));
      } else if (step[0] === StepKind.delete) {
        const bounds = boundsOfRange(step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd]);
        if (step[DeleteStepAt.prevKv]) {
          yield* this.#rows(rangeOf(step), untouched);
          chargeWritten(rangeOf(step));
        }
        this.#chargeDelete(untouched, bounds);
        untouched.touch(...bounds);
        this.#charge(written.size / 16, 0);
        for (const key of written.keys()) {
          if (isInRange(key, step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd])) written.delete(key);
        }
      } else if (step[RangeStepAt.revision] === 0) {
        yield* this.#rows(step, untouched);
        chargeWritten(step);
      }
    }
    // The dry run neither sorts nor deletes the keys that are put, so the real run may take more work. It therefore
    // gets an extra `MAX_TXN_WORK`.
    this.#work = work - MAX_TXN_WORK;
    this.#bytes = bytes;
  }

  /** Checks and charges a put as `put` would after the earlier steps, and returns what it would write. */
  #dryPut([, key, value, lease, flags]: PutStep, untouched: UntouchedKeys, written: KeyMap<Written>): Written {
    const stateOf = (other: string): Written | undefined => written.get(other) ?? untouched.get(other);
    const old = stateOf(key);
    if (old === undefined && (flags & ~PutFlag.prevKv) !== 0) abort(Failure.keyNotFound);
    // A lease that is dedicated to one key ends with that key.
    const granted = this.#keys.leaseOf(lease);
    if (granted?.isOwn === true && stateOf(granted.keyFrom("") ?? "")?.lease !== lease) abort(Failure.leaseNotFound);
    const oldBytes = old?.bytes ?? 0;
    if (sizeOf(value) > Math.max(this.#context.limits.valueBytes, oldBytes)) abort(Failure.valueTooLarge);
    const keepsValue = (flags & PutFlag.ignoreValue) !== 0;
    this.#charge(WRITE_WORK + (keepsValue ? oldBytes / 1024 : 0), 0);
    if (old !== undefined && (flags & PutFlag.prevKv) !== 0) this.#charge(0, bytesOfRow(key, "") + oldBytes);
    const keepsLease = (flags & PutFlag.ignoreLease) !== 0;
    return { bytes: keepsValue ? oldBytes : sizeOf(value), lease: keepsLease ? (old as Written).lease : lease };
  }

  *#run([, success, failure]: Branches, path: boolean[]): Steps<EtcdTxnResult> {
    const succeeded = path.pop() as boolean;
    const results: StepResult[] = [];
    for (const step of succeeded ? success : failure) {
      if (mustPause()) yield;
      if (step[0] === StepKind.put) {
        if (this.#keys.hasGarbage) {
          yield* this.#keys.makeRoom(maxGrowthOf(step[PutStepAt.key], step[PutStepAt.value]), this.#context);
        }
        results.push(this.put(step));
      } else if (step[0] === StepKind.txn) {
        results.push(yield* this.#run(branchesOf(step), path));
      } else if (step[0] === StepKind.delete) {
        results.push(yield* this.#delete(step));
      } else if (step[RangeStepAt.revision] > 0) {
        // A range at an earlier revision gets no rows here, because replicas may differ in their history.
        results.push([this.#store.revision(), null, false, 0]);
      } else {
        results.push([this.#store.revision(), ...(yield* this.#rows(step))]);
      }
    }
    // A session caches the results, and an array that has grown has spare capacity.
    return [this.#store.revision(), succeeded, results.slice()];
  }

  put(step: PutStep): StepResult {
    const [, key, value, lease, flags] = step;
    // An earlier step may have deleted the key, or the only key of a dedicated lease.
    this.#checkPut(step);
    const item = this.#keys.items.get(key);
    const previous = item !== undefined && (flags & PutFlag.prevKv) !== 0 ? etcdRowOf(item) : null;
    const next = (flags & PutFlag.ignoreValue) === 0 ? value : (item as Item).value;
    // Keeping a value copies it.
    const copied = (flags & PutFlag.ignoreValue) === 0 ? 0 : (item as Item).bytes / 1024;
    this.#charge(WRITE_WORK + copied, previous === null ? 0 : bytesOfRow(key, previous[EtcdRowAt.value]));
    const nextLease = (flags & PutFlag.ignoreLease) === 0 ? lease : (item as Item).lease;
    const result = this.#store.put(key, item, next, nextLease, this.#context);
    if (typeof result !== "number") abort(result[0] === Refused.valueBytes ? Failure.valueTooLarge : Failure.noSpace);
    return [this.#store.revision(), previous && plainRowOf(previous)];
  }

  *#delete(step: DeleteStep): Steps<StepResult> {
    const previous = step[DeleteStepAt.prevKv] ? (yield* this.#rows(rangeOf(step)))[0] : [];
    const bounds = boundsOfRange(step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd]);
    this.#chargeDelete(this.#keys.items, bounds);
    const deleted = yield* this.#store.deleteRange(...bounds, this.#context);
    return [this.#store.revision(), deleted, previous];
  }

  #chargeDelete(keys: Keys, bounds: readonly [from: string, to: string]): void {
    this.#charge(DELETE_WORK * Math.min(this.#count(keys.countIn(...bounds)), MAX_EAGER_DELETES), 0);
  }

  *#rows(
    step: RangeStep,
    keys: Keys = this.#keys.items.lazy(),
  ): Steps<[rows: EtcdRow[], more: boolean, count: number]> {
    const [items, more, count] = yield* this.#spend(findRange(keys, step));
    // Each row is charged as it is copied, so that a result beyond the limit never reaches the heap.
    const rows = new Array<EtcdRow>(items.length);
    for (let index = 0; index < rows.length; index++) {
      const row = etcdRowOf(items.at(index), isKeysOnly(step));
      this.#charge(0, bytesOfRow(row[EtcdRowAt.key], row[EtcdRowAt.value]));
      rows[index] = plainRowOf(row);
      charge(1);
      if (mustPause()) yield;
    }
    return [rows, more, count];
  }

  /** Charges the work of counting this many keys by blocks. */
  #count(keys: number): number {
    this.#charge(keys / 1024, 0);
    return keys;
  }

  *#spend<T>(work: Work<T>): Steps<T> {
    for (let next = work.next(); ; next = work.next()) {
      if (next.done === true) return next.value;
      this.#charge(next.value, 0);
      if (mustPause()) yield;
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
    if (step[0] === StepKind.txn) {
      flatten(branchesOf(step), path, into);
    } else {
      into.push(step);
    }
  }
  return into;
}

function rangeOf([, key, rangeEnd]: DeleteStep): RangeStep {
  return [StepKind.range, key, rangeEnd, 0, 0, 0, 0, 0, 0, 0, 0, 0];
}

function isInRange(key: string, start: string, rangeEnd: string): boolean {
  return rangeEnd === "" ? key === start : key >= start && (rangeEnd === "\0" || key < rangeEnd);
}

/** Decodes long text, because the result of a write is cached in its session and sent to other nodes. */
function plainRowOf([key, value, ...rest]: EtcdRow): EtcdRow {
  return [key, fromStored(value), ...rest];
}

/** A byte of a key above 0x7f takes two in a result. */
function bytesOfRow(key: string, value: StoredValue): number {
  return ROW_BYTES + 2 * key.length + sizeOf(value);
}
