// Converts the store's commands to the requests of etcd's services, and their responses back to the store's results. So
// the simulated etcd clients (load.ts) can compare a response with the result of the reference model.

import type * as M from "../../../../etcd/messages.js";
import { branchesOf, CompareTarget, DeleteStepAt, PutFlag, RangeFlag, StepKind } from "../../../../kvraft/internal.js";
import type {
  Branches,
  EtcdCompare,
  EtcdRow,
  EtcdStep,
  EtcdTxnResult,
  StepResult,
} from "../../../../kvraft/internal.js";

const NO_OP = { requestRange: null, requestPut: null, requestDeleteRange: null, requestTxn: null };
const NO_OPERAND = { version: 0, createRevision: 0, modRevision: 0, value: "", lease: 0 };

export function requestOf([compares, success, failure]: Branches, serializable = false): M.TxnRequest {
  const opOf = (step: EtcdStep): M.RequestOp => ({ ...NO_OP, ...fieldOf(step, serializable) });
  return { compare: compares.map(compareOf), success: success.map(opOf), failure: failure.map(opOf) };
}

function compareOf([key, rangeEnd, target, result, operand]: EtcdCompare): M.Compare {
  const field = {
    [CompareTarget.version]: "version",
    [CompareTarget.created]: "createRevision",
    [CompareTarget.modified]: "modRevision",
    [CompareTarget.value]: "value",
    [CompareTarget.lease]: "lease",
  }[target] as string;
  return { key, rangeEnd, target, result, ...NO_OPERAND, [field]: operand };
}

function fieldOf(step: EtcdStep, serializable: boolean): Partial<M.RequestOp> {
  switch (step[0]) {
    case StepKind.txn:
      return {
        requestTxn: requestOf(branchesOf(step), serializable),
      };
    case StepKind.delete:
      return {
        requestDeleteRange: {
          key: step[DeleteStepAt.key],
          rangeEnd: step[DeleteStepAt.rangeEnd],
          prevKv: step[DeleteStepAt.prevKv],
        },
      };
    case StepKind.put: {
      const [, key, value, lease, flags] = step;
      const has = (name: keyof typeof PutFlag): boolean => (flags & PutFlag[name]) !== 0;
      const keeps = { ignoreValue: has("ignoreValue"), ignoreLease: has("ignoreLease") };
      return { requestPut: { key, value, lease, prevKv: has("prevKv"), ...keeps } };
    }
    case StepKind.range: {
      const [, key, rangeEnd, limit, revision, sortOrder, sortTarget, flags, ...filters] = step;
      const [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision] = filters;
      return {
        requestRange: {
          key,
          rangeEnd,
          limit,
          revision,
          sortOrder,
          sortTarget,
          serializable,
          keysOnly: flags === RangeFlag.keysOnly,
          countOnly: flags === RangeFlag.countOnly,
          minModRevision,
          maxModRevision,
          minCreateRevision,
          maxCreateRevision,
        },
      };
    }
  }
}

/** A nested transaction has an empty header, so its revision is 0. */
export function resultOf({ header, succeeded = false, responses = [] }: M.TxnResponse): EtcdTxnResult {
  return [header.revision ?? 0, succeeded, responses.map(stepResultOf)];
}

function stepResultOf({ responseDeleteRange, responsePut, responseRange, responseTxn }: M.ResponseOp): StepResult {
  if (responseTxn !== undefined) return resultOf(responseTxn);
  if (responsePut !== undefined) {
    const { header, prevKv } = responsePut;
    return [header.revision ?? 0, prevKv === undefined ? null : rowOf(prevKv)];
  }
  if (responseDeleteRange !== undefined) {
    const { header, deleted = 0, prevKvs = [] } = responseDeleteRange;
    return [header.revision ?? 0, deleted, prevKvs.map(rowOf)];
  }
  const { header, kvs = [], more = false, count = 0 } = responseRange as M.RangeResponse;
  return [header.revision ?? 0, Array.from(kvs, rowOf), more, count];
}

export function rowOf({
  key,
  value = "",
  createRevision = 0,
  modRevision = 0,
  version = 0,
  lease = 0,
}: M.KeyValue): EtcdRow {
  return [key, value, createRevision, modRevision, version, lease];
}
