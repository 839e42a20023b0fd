// Converts the store's results to the responses of the KV service.

import { branchesOf, EtcdRowAt, undecoded, StepKind } from "../kvraft/internal.js";
import type { Branches, DeleteResult, EtcdRow, EtcdStep, EtcdTxnResult } from "../kvraft/internal.js";
import type { PutResult, RangeResult, RangeStep, StepResult } from "../kvraft/internal.js";
import type * as M from "./messages.js";
import type { Replica } from "./replica.js";

/** Converting this many rows takes about a millisecond. */
const SLICE_ROWS = 16_384;

function keyValueOf(row: EtcdRow): M.KeyValue {
  return {
    key: row[EtcdRowAt.key],
    createRevision: row[EtcdRowAt.created],
    modRevision: row[EtcdRowAt.modified],
    version: row[EtcdRowAt.version],
    value: undecoded(row[EtcdRowAt.value]),
    lease: row[EtcdRowAt.lease],
  };
}

export function putResponseOf(header: M.ResponseHeader, [, previous]: PutResult): M.PutResponse {
  return { header, prevKv: previous === null ? undefined : keyValueOf(previous) };
}

/** Builds one response. Its lists of keys are complete only after `finish`, which converts the long ones in slices. */
export class ResponseBuilder {
  /** The results of the ranges that a logged transaction has left to its caller. */
  readonly #oldRanges: ReadonlyMap<RangeStep, RangeResult> | undefined;
  readonly #deferred: (readonly [rows: readonly EtcdRow[], into: M.KeyValue[]])[] = [];
  #rowsLeft = SLICE_ROWS;

  constructor(oldRanges?: ReadonlyMap<RangeStep, RangeResult>) {
    this.#oldRanges = oldRanges;
  }

  range(header: M.ResponseHeader, [, rows, more, count]: RangeResult): M.RangeResponse {
    return { header, kvs: this.#keyValuesOf(rows ?? []), more, count };
  }

  deleteRange(header: M.ResponseHeader, [, deleted, previous]: DeleteResult): M.DeleteRangeResponse {
    return { header, deleted, prevKvs: this.#keyValuesOf(previous) };
  }

  txn(header: M.ResponseHeader, [, success, failure]: Branches, [, succeeded, results]: EtcdTxnResult): M.TxnResponse {
    const responses = (succeeded ? success : failure).map((step, i) => this.#step(step, results[i] as StepResult));
    return { header, succeeded, responses };
  }

  finish<T>(replica: Replica, response: T): T | Promise<T> {
    return this.#deferred.length === 0 ? response : this.#convertDeferred(replica).then(() => response);
  }

  /** As in etcd, the header of a step has only the revision after that step, and the header of a nested transaction is empty. */
  #step(step: EtcdStep, result: StepResult): M.ResponseOp {
    const header = { revision: result[0] };
    switch (step[0]) {
      case StepKind.range:
        return { responseRange: this.range(header, this.#oldRanges?.get(step) ?? (result as RangeResult)) };
      case StepKind.put:
        return { responsePut: putResponseOf(header, result as PutResult) };
      case StepKind.delete:
        return { responseDeleteRange: this.deleteRange(header, result as DeleteResult) };
      case StepKind.txn:
        return {
          responseTxn: this.txn({}, branchesOf(step), result as EtcdTxnResult),
        };
    }
  }

  #keyValuesOf(rows: readonly EtcdRow[]): M.KeyValue[] {
    if (rows.length <= this.#rowsLeft) {
      this.#rowsLeft -= rows.length;
      return rows.map(keyValueOf);
    }
    const into: M.KeyValue[] = [];
    this.#deferred.push([rows, into]);
    return into;
  }

  async #convertDeferred(replica: Replica): Promise<void> {
    let converted = 0;
    for (const [rows, into] of this.#deferred) {
      for (const row of rows) {
        if (converted++ % SLICE_ROWS === 0) await replica.pause();
        into.push(keyValueOf(row));
      }
    }
  }
}
