// Evaluates etcd's transactions for the reference model (model-store.ts), against which simulated runs check the real
// store. It uses plain filters and sorts over a list of all keys. It has no limits of size or work, which the runs'
// small transactions never reach.

import {
  CompareResult,
  CompareTarget,
  DeleteStepAt,
  EtcdRowAt,
  Failure,
  PutFlag,
  RangeFlag,
  RangeStepAt,
  TxnStepAt,
} from "../../../kvraft/internal.js";
import { SortOrder, SortTarget, StepKind } from "../../../kvraft/internal.js";
import type { Branches, ByteString, EtcdCompare, EtcdRow, EtcdStep } from "../../../kvraft/internal.js";
import type { EtcdTxnResult, Failed, Int64, PutStep, RangeStep, StepResult, Value } from "../../../kvraft/internal.js";
import { bytesOf } from "./model-keys.js";

/** The state on which a transaction runs. */
export interface EtcdState {
  /** The revision, including the changes of the transaction so far. */
  revision(): number;
  readonly compacted: number;
  /**
   * Returns all keys in byte order. Revision 0 means the present. For any other revision, a transaction that runs from
   * the log gets null, because that range is read afterwards.
   */
  rows(revision: number): readonly EtcdRow[] | null;
  hasLease(lease: Int64): boolean;
  put(key: ByteString, value: Value, lease: Int64): void;
  delete(key: ByteString): void;
}

export function isInRange(key: ByteString, start: ByteString, rangeEnd: ByteString): boolean {
  if (rangeEnd === "") return key === start;
  return key >= start && (rangeEnd === "\0" || key < rangeEnd);
}

/** Runs a transaction. If it fails, the caller must undo its changes. */
export function runTxn(state: EtcdState, txn: Branches): EtcdTxnResult | Failed {
  const before = state.rows(0) as readonly EtcdRow[];
  const succeeds = ([compares]: Branches): boolean => compares.every((compare) => holds(before, compare));
  const stepsOf = (one: Branches): readonly EtcdStep[] => one[succeeds(one) ? 1 : 2];
  const flat = (one: Branches): EtcdStep[] =>
    stepsOf(one).flatMap((step) =>
      step[0] === StepKind.txn
        ? flat([step[TxnStepAt.compares], step[TxnStepAt.success], step[TxnStepAt.failure]])
        : [step],
    );
  let failure: Failure | undefined;
  for (const step of flat(txn)) if (step[0] === StepKind.put) failure ??= failureOfPut(state, step);
  for (const step of flat(txn)) if (step[0] === StepKind.range) failure ??= failureOfRange(state, step);

  const runStep = (step: EtcdStep): StepResult => {
    if (step[0] === StepKind.txn) {
      return run([step[TxnStepAt.compares], step[TxnStepAt.success], step[TxnStepAt.failure]]);
    }
    if (step[0] === StepKind.range) {
      const rows = state.rows(step[RangeStepAt.revision]);
      return rows === null ? [state.revision(), null, false, 0] : [state.revision(), ...readRange(rows, step)];
    }
    if (step[0] === StepKind.delete) {
      const found = rowsIn(state, step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd]);
      for (const [key] of found) state.delete(key);
      return [state.revision(), found.length, step[DeleteStepAt.prevKv] ? found : []];
    }
    const [, key, value, lease, flags] = step;
    const [row] = rowsIn(state, key, "");
    const keepsValue = flags & PutFlag.ignoreValue;
    const keepsLease = flags & PutFlag.ignoreLease;
    // An earlier step may have deleted the key or ended the lease.
    failure ??= failureOfPut(state, step);
    if (failure === undefined) {
      state.put(key, keepsValue ? (row![EtcdRowAt.value] as Value) : value, keepsLease ? row![EtcdRowAt.lease] : lease);
    }
    return [state.revision(), flags & PutFlag.prevKv ? (row ?? null) : null];
  };
  const run = (one: Branches): EtcdTxnResult => {
    const results = stepsOf(one).map(runStep);
    return [state.revision(), succeeds(one), results];
  };
  const result = run(txn);
  return failure === undefined ? result : { failure };
}

function rowsIn(state: EtcdState, start: ByteString, rangeEnd: ByteString): EtcdRow[] {
  return (state.rows(0) as readonly EtcdRow[]).filter(([key]) => isInRange(key, start, rangeEnd));
}

function failureOfPut(state: EtcdState, [, key, , lease, flags]: PutStep): Failure | undefined {
  const keeps = flags & (PutFlag.ignoreValue | PutFlag.ignoreLease);
  if (keeps && rowsIn(state, key, "").length === 0) return Failure.keyNotFound;
  return lease === 0 || state.hasLease(lease) ? undefined : Failure.leaseNotFound;
}

function failureOfRange(state: EtcdState, [, , , , revision]: RangeStep): Failure | undefined {
  if (revision > state.revision()) return Failure.futureRevision;
  return revision > 0 && revision < state.compacted ? Failure.compacted : undefined;
}

function holds(rows: readonly EtcdRow[], [start, rangeEnd, target, result, operand]: EtcdCompare): boolean {
  const found = rows.filter(([key]) => isInRange(key, start, rangeEnd));
  if (found.length === 0 && target === CompareTarget.value) return false;
  const absent: EtcdRow = [start, "", 0, 0, 0, 0];
  return (found.length > 0 ? found : [absent]).every(([, value, created, modified, version, lease]) => {
    const own = [version, created, modified, bytesOf(value as Value), lease][target] as string | Int64;
    const other = target === CompareTarget.value ? bytesOf(operand as Value) : operand;
    if (result === CompareResult.greater) return own > other;
    if (result === CompareResult.less) return own < other;
    return result === CompareResult.equal ? own === other : own !== other;
  });
}

export function readRange(rows: readonly EtcdRow[], step: RangeStep): [rows: EtcdRow[], more: boolean, count: number] {
  const [, start, rangeEnd, limit, , order, target, flags, minModified, maxModified, minCreated, maxCreated] = step;
  const found = rows.filter(([key]) => isInRange(key, start, rangeEnd));
  if (flags & RangeFlag.countOnly) return [[], false, found.length];
  const isBetween = (revision: number, min: number, max: number): boolean =>
    revision >= min && revision <= (max || Infinity);
  const kept = found.filter(
    ([, , created, modified]) =>
      isBetween(modified, minModified, maxModified) && isBetween(created, minCreated, maxCreated),
  );
  const rank = ([key, value, created, modified, version]: EtcdRow): string | number =>
    target === SortTarget.value
      ? bytesOf(value as Value)
      : ([key, version, created, modified][target] as string | number);
  const sign = order === SortOrder.descend ? -1 : 1;
  kept.sort((a, b) => (rank(a) < rank(b) ? -sign : rank(a) > rank(b) ? sign : 0));
  const page = kept.slice(0, limit || Infinity);
  const shown = flags & RangeFlag.keysOnly ? page.map(([key, , ...rest]): EtcdRow => [key, "", ...rest]) : page;
  return [shown, page.length < kept.length, found.length];
}
