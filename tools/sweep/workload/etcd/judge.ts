// Compares the replies of simulated etcd calls with the reference model. "The services" are the production handlers of
// etcd's API. A write either goes through them ("served"), or straight to the replica.

import { errorOfFailure, EtcdError } from "../../../../etcd/errors.js";
import {
  branchesOf,
  DeleteStepAt,
  EtcdTxnAt,
  Failure,
  isFailed,
  OpKind,
  PutStepAt,
  RangeResultAt,
  RangeStepAt,
  StepKind,
} from "../../../../kvraft/internal.js";
import type { Branches, EtcdOp, EtcdTxnResult, Failed, StepResult } from "../../../../kvraft/internal.js";
import { isInRange, readRange, runTxn } from "../../invariants/model-etcd.js";
import type { ModelStore } from "../../invariants/model-store.js";
import { showData } from "../../invariants/reference-model.js";
import { WHOLE_HISTORY_BYTES } from "../../plan/scale.js";
import type { WorkloadContext } from "../context.js";
import { stepsOf } from "./draw.js";

export type Reply = number | EtcdTxnResult | EtcdError;

/** The oldest state that a read may see. */
export interface Floor {
  readonly revision: number;
  readonly compacted: number;
}

export class Judge {
  readonly #all: WorkloadContext;
  readonly #store: ModelStore;
  /** Whether the servers' history is large enough to keep every revision of the run. */
  readonly #keepsAll: boolean;
  /**
   * The commands that the model has applied, in order. A command becomes null once a reply has matched it, so that it
   * explains no second reply.
   */
  readonly #applied: ({ readonly op: string; readonly result: number | EtcdTxnResult | Failed } | null)[] = [];

  constructor(all: WorkloadContext, historyBytes: number) {
    this.#all = all;
    this.#store = all.model.store;
    this.#keepsAll = historyBytes >= WHOLE_HISTORY_BYTES;
    this.#store.onEtcd = (op, result) => this.#applied.push({ op: showData(op), result });
  }

  /** The highest revision at which a server may say that its history begins. */
  get oldest(): number {
    const { compacted, rememberedFrom, revision } = this.#store;
    return this.#keepsAll ? Math.max(compacted, rememberedFrom) : revision + 1;
  }

  /**
   * Whether the services would submit this command unchanged. They refuse a transaction that may write a key twice, and
   * replace a revision that their replica lacks.
   */
  isServable(op: EtcdOp): boolean {
    if (op[0] !== OpKind.etcdTxn) return true;
    const oldest = this.#keepsAll ? this.#store.rememberedFrom : Infinity;
    return [op[EtcdTxnAt.success], op[EtcdTxnAt.failure]].every((branch) => {
      const steps = stepsOf([[], branch, []]);
      const writers = (key: string): number =>
        steps.filter((step) =>
          step[0] === StepKind.put
            ? step[PutStepAt.key] === key
            : step[0] === StepKind.delete && isInRange(key, step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd]),
        ).length;
      return steps.every((step) =>
        step[0] === StepKind.put
          ? writers(step[PutStepAt.key]) === 1
          : step[0] !== StepKind.range || (step[RangeStepAt.revision] || Infinity) >= oldest,
      );
    });
  }

  /**
   * Call this before a write. It returns the check of the reply, which must be that of an equal command applied in
   * between.
   */
  expectWrite(op: EtcdOp, isServed: boolean): (reply: Reply) => void {
    const from = this.#applied.length;
    const shown = showData(op);
    return (reply) => {
      const candidates = this.#applied.slice(from).filter((one) => one?.op === shown);
      const expected = candidates.map((one) => {
        const { result } = one!;
        const isTxn = op[0] === OpKind.etcdTxn && typeof result !== "number" && !isFailed(result);
        return show(isServed && isTxn ? this.#asServed(branchesOf(op), result) : result);
      });
      const at = expected.indexOf(show(reply));
      if (at >= 0) {
        this.#applied[this.#applied.indexOf(candidates[at]!)] = null;
      } else {
        this.#all.fail(
          "etcdWrites",
          `${shown} returns ${show(reply)}, and not ${expected[0] ?? "before it is applied"}`,
        );
      }
    };
  }

  checkRead(txn: Branches, floor: Floor, reply: EtcdTxnResult | EtcdError): void {
    const store = this.#store;
    const fail = (why: string): void => this.#all.fail("etcdReads", `${showData(txn)} returns ${show(reply)}, ${why}`);
    if (reply instanceof EtcdError) {
      const revisions = stepsOf(txn).flatMap((step) =>
        step[0] === StepKind.range && step[RangeStepAt.revision] > 0 ? [step[RangeStepAt.revision]] : [],
      );
      const isCompacted = show(reply) === show({ failure: Failure.compacted });
      const isFuture = show(reply) === show({ failure: Failure.futureRevision });
      if (isCompacted) this.#all.mark("etcdReadCompacted");
      if (revisions.some((at) => (isCompacted && at < this.oldest) || (isFuture && at > floor.revision))) return;
      return fail(`although revisions ${this.oldest} to ${floor.revision} can be read`);
    }
    const [revision] = reply;
    if (revision < Math.max(1, floor.revision) || revision > store.revision) {
      return fail(`but was sent after revision ${floor.revision} of ${store.revision}`);
    }
    const rows = (at: number) => store.rowsAt(at || revision);
    const writes = { hasLease: () => false, put: () => {}, delete: () => {} };
    const expected = runTxn({ revision: () => revision, compacted: floor.compacted, rows, ...writes }, txn);
    const shown = show(isFailed(expected) ? expected : this.#asServed(txn, expected));
    if (shown !== show(reply)) fail(`and not ${shown}`);
  }

  /**
   * Returns a result as the KV service reports it: with the ranges at earlier revisions, and without nested revisions.
   */
  #asServed([, success, failure]: Branches, [revision, succeeded, results]: EtcdTxnResult): EtcdTxnResult {
    const served = (succeeded ? success : failure).map((step, i): StepResult => {
      const result = results[i] as StepResult;
      if (step[0] === StepKind.txn) {
        const [, ...rest] = this.#asServed(branchesOf(step), result as EtcdTxnResult);
        return [0, ...rest];
      }
      const isOld = step[0] === StepKind.range && result[RangeResultAt.rows] === null;
      return isOld ? [result[0], ...readRange(this.#store.rowsAt(step[RangeStepAt.revision]), step)] : result;
    });
    return [revision, succeeded, served];
  }
}

function show(reply: Reply | Failed): string {
  if (reply instanceof EtcdError) return `"${reply.message}"`;
  return isFailed(reply) ? show(errorOfFailure(reply.failure)) : showData(reply);
}
