// Applies the commands of etcd's API (kvraft/etcd-commands.ts) to the store: transactions, compaction and leases.
//
// A transaction goes through four phases:
// 1. It evaluates all comparisons, including nested ones, on the state before its first step. Their outcomes are its
//    *path*, which says for each nested transaction, in pre-order, whether the success or the failure branch runs.
// 2. It checks the steps on that path, puts before ranges as etcd does.
// 3. If it deletes many keys, it makes a dry run (txn-dry-run.ts).
// 4. It runs the steps.
//
// Any phase may fail by throwing an `Abort`, which undoes everything. One cause is that the transaction has used up its
// budget of work and result bytes (txn-budget.ts). The generators yield so that the server can pause a long command.

import { mustPause, type Steps } from "../../../runtime/index.js";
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
  MAX_TXN_WORK,
  PutFlag,
  PutStepAt,
  RangeStepAt,
  StepKind,
} from "../../etcd-commands.js";
import type { Branches, DeleteStep, EtcdOp, EtcdRow, EtcdTxnResult, Failed } from "../../etcd-commands.js";
import type { EtcdPut, Int64, PutStep, RangeStep, StepResult } from "../../etcd-commands.js";
import { sizeOf, type Item, type ValueObserver } from "../items/items.js";
import { maxGrowthOf } from "../items/footprint.js";
import type { Keyspace } from "../keyspace.js";
import type { WriteContext } from "../refusals.js";
import type { StoredValue } from "../items/stored-value.js";
import { boundsOfRange, choosePath, etcdRowOf } from "./ranges.js";
import { Abort, abort, COPIED_BYTES_PER_WORK, plainRowOf, rangeOf, TxnBudget, WRITE_WORK } from "./txn-budget.js";
import { deletesManyKeys, TxnDryRun, type SimpleStep } from "./txn-dry-run.js";

/** The store, as an etcd command sees it. */
export interface EtcdTarget {
  readonly keys: Keyspace;
  /** Called for each comparison with a stored value. It cannot change the outcome. */
  readonly onValueCompared: ValueObserver;
  revision(): number;
  put(key: string, item: Item | undefined, value: StoredValue, lease: Int64, context: WriteContext): number | Refusal;
  deleteRange(from: string, to: string, context: WriteContext): Steps<number>;
  grant(lease: Int64, ttlMs: number, owner: string, context: WriteContext): Steps<number | Refusal>;
  revoke(lease: Int64, context: WriteContext): Steps<number>;
  /** Returns a function that undoes all writes of the current command. */
  undo(context: WriteContext): () => Steps;
}

/** What `EtcdTarget.grant` and `EtcdTarget.revoke` return on success. */
const SUCCEEDED = 1;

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
    case EtcdKind.etcdGrant: {
      const lease = op[EtcdGrantAt.lease];
      if (keys.leaseOf(lease) !== undefined) return { failure: Failure.leaseExists };
      const outcome = yield* store.grant(lease, op[EtcdGrantAt.ttlMs], op[EtcdGrantAt.owner], context);
      return outcome === SUCCEEDED ? store.revision() : { failure: Failure.noSpace };
    }
    case EtcdKind.etcdRevoke: {
      const outcome = yield* store.revoke(op[EtcdRevokeAt.lease], context);
      return outcome === SUCCEEDED ? store.revision() : { failure: Failure.leaseNotFound };
    }
  }
}

/** Like `applyEtcd` for a single put, which never pauses. A put that fails has changed nothing, so it needs no undo. */
export function applyEtcdPut(op: EtcdPut, context: WriteContext, store: EtcdTarget): EtcdTxnResult | Failed {
  const [_kind, _compares, successSteps] = op;
  try {
    const result = new Txn(store, context).put(successSteps[0]);
    return [store.revision(), true, [result]];
  } catch (error) {
    if (!(error instanceof Abort)) throw error;
    return { failure: error.failure };
  }
}

/** One transaction. It extends its budget, and does not hold one, which saves an allocation for every command. */
class Txn extends TxnBudget {
  readonly #store: EtcdTarget;
  readonly #keys: Keyspace;
  readonly #context: WriteContext;

  constructor(store: EtcdTarget, context: WriteContext) {
    super();
    this.#store = store;
    this.#keys = store.keys;
    this.#context = context;
  }

  *apply(txn: Branches): Steps<EtcdTxnResult | Failed> {
    const undo = this.#store.undo(this.#context);
    // From here on, the store remembers the leases that end, so that `undo` can revive them.
    this.#keys.leases.beginTransaction();

    let result: EtcdTxnResult | Failed;
    try {
      const path: boolean[] = [];
      yield* this.spendOn(choosePath(this.#keys.items.lazy(), txn, path, this.#store.onValueCompared));
      // `flatten` and `#runBranch` each use up the path with `pop`. So it is reversed, and `flatten` gets a copy.
      path.reverse();
      const steps = flatten(txn, path.slice(), []);

      for (const step of steps) {
        if (step[0] === StepKind.put) this.#checkPut(step);
        if (mustPause()) yield;
      }
      for (const step of steps) if (step[0] === StepKind.range) this.#checkRange(step);

      // The dry run looks for a step that fails after a large delete, which takes at least two steps.
      if (steps.length > 1) yield* this.#dryRunIfNeeded(steps);
      result = yield* this.#runBranch(txn, path);
    } catch (error) {
      if (!(error instanceof Abort)) throw error;
      yield* undo();
      result = { failure: error.failure };
    }

    yield* this.#keys.leases.endTransaction();
    return result;
  }

  #checkPut([, key, value, lease, flags]: PutStep): void {
    // With these flags, the put keeps the key's present value or lease.
    const keeps = (flags & (PutFlag.ignoreValue | PutFlag.ignoreLease)) !== 0;
    const item = this.#keys.items.get(key);
    if (keeps && item === undefined) abort(Failure.keyNotFound);
    if (lease !== 0 && this.#keys.leaseOf(lease) === undefined) abort(Failure.leaseNotFound);
    // A value may exceed the limit if it does not grow. The key may have been written under a higher limit.
    if (sizeOf(value) > Math.max(this.#context.limits.valueBytes, item?.bytes ?? 0)) abort(Failure.valueTooLarge);
  }

  #checkRange(step: RangeStep): void {
    const revision = step[RangeStepAt.revision];
    if (revision > this.#store.revision()) abort(Failure.futureRevision);
    if (revision > 0 && revision < this.#keys.compacted) abort(Failure.compacted);
  }

  *#dryRunIfNeeded(steps: readonly SimpleStep[]): Steps {
    const isNeeded = yield* deletesManyKeys(steps, this.#keys, /* budget */ this);
    if (!isNeeded) return;

    yield* new TxnDryRun(this.#keys, this.copyBudget(), this.#context.limits.valueBytes).check(steps);
    // The dry run has passed, so the real run should not run out of budget. But it may take more work, because the dry
    // run neither sorts nor deletes the keys that the transaction puts. So double its allowance.
    this.allowMoreWork(MAX_TXN_WORK);
  }

  *#runBranch([, success, failure]: Branches, path: boolean[]): Steps<EtcdTxnResult> {
    const succeeded = path.pop() as boolean;
    const results: StepResult[] = [];
    for (const step of succeeded ? success : failure) {
      if (mustPause()) yield;
      if (step[0] === StepKind.put) {
        // The keys of a large delete are freed lazily, and take up room until then. Free enough of them for this put.
        if (this.#keys.hasGarbage) {
          yield* this.#keys.makeRoom(maxGrowthOf(step[PutStepAt.key], step[PutStepAt.value]), this.#context);
        }
        results.push(this.put(step));
      } else if (step[0] === StepKind.txn) {
        results.push(yield* this.#runBranch(branchesOf(step), path));
      } else if (step[0] === StepKind.delete) {
        results.push(yield* this.#delete(step));
      } else if (step[RangeStepAt.revision] > 0) {
        // A range at an earlier revision gets no rows here, because replicas may differ in their history. The server
        // that answers the client reads that range afterwards.
        results.push([this.#store.revision(), /* rows */ null, /* more */ false, /* count */ 0]);
      } else {
        const revision = this.#store.revision();
        const [rows, more, count] = yield* this.readRows(this.#keys.items.lazy(), step);
        results.push([revision, rows, more, count]);
      }
    }

    // A session caches the results. An array that has grown has spare capacity, which the copy does not.
    return [this.#store.revision(), succeeded, results.slice()];
  }

  put(step: PutStep): StepResult {
    const [, key, value, lease, flags] = step;
    // Check again, because an earlier step may have deleted the key. It may also have ended the lease: a key with a TTL
    // has a lease of its own, which ends when that key is deleted.
    this.#checkPut(step);

    const item = this.#keys.items.get(key);
    const keepsValue = (flags & PutFlag.ignoreValue) !== 0;
    const keepsLease = (flags & PutFlag.ignoreLease) !== 0;
    const previous = item !== undefined && (flags & PutFlag.prevKv) !== 0 ? etcdRowOf(item) : null;
    const nextValue = keepsValue ? (item as Item).value : value;
    const nextLease = keepsLease ? (item as Item).lease : lease;

    const copyWork = keepsValue ? (item as Item).bytes / COPIED_BYTES_PER_WORK : 0;
    this.spendWork(WRITE_WORK + copyWork);
    if (previous !== null) this.spendRow(key, sizeOf(previous[EtcdRowAt.value]));

    const result = this.#store.put(key, item, nextValue, nextLease, this.#context);
    if (typeof result !== "number") abort(result[0] === Refused.valueBytes ? Failure.valueTooLarge : Failure.noSpace);
    return [this.#store.revision(), previous && plainRowOf(previous)];
  }

  *#delete(step: DeleteStep): Steps<StepResult> {
    const found = step[DeleteStepAt.prevKv] ? yield* this.readRows(this.#keys.items.lazy(), rangeOf(step)) : null;
    const previous: EtcdRow[] = found === null ? [] : found[0];

    const bounds = boundsOfRange(step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd]);
    this.spendDelete(this.#keys.items.countIn(...bounds));
    const deleted = yield* this.#store.deleteRange(...bounds, this.#context);
    return [this.#store.revision(), deleted, previous];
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
