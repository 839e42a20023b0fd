// Complete requests for the etcd services, as the wire would decode them, and a client's side of a stream.

import { etcdError } from "../../../etcd/errors.js";
import type * as M from "../../../etcd/messages.js";
import type { Call, Outbound, Rights } from "../../../etcd/rpc.js";
import { callOf } from "./etcd-story.js";

export const range = (key: string, fields: Partial<M.RangeRequest> = {}): M.RangeRequest => ({
  key,
  rangeEnd: "",
  limit: 0,
  revision: 0,
  sortOrder: 0,
  sortTarget: 0,
  serializable: false,
  keysOnly: false,
  countOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
  ...fields,
});

export const put = (
  key: string,
  value: M.PutRequest["value"] = "",
  fields: Partial<M.PutRequest> = {},
): M.PutRequest => ({
  key,
  value,
  lease: 0,
  prevKv: false,
  ignoreValue: false,
  ignoreLease: false,
  ...fields,
});

export const remove = (key: string, rangeEnd = "", prevKv = false): M.DeleteRangeRequest => ({ key, rangeEnd, prevKv });

export const compare = (key: string, fields: Partial<M.Compare> = {}): M.Compare => ({
  key,
  rangeEnd: "",
  result: 0,
  target: 0,
  version: 0,
  createRevision: 0,
  modRevision: 0,
  value: "",
  lease: 0,
  ...fields,
});

export type Step = M.RangeRequest | M.PutRequest | M.DeleteRangeRequest | M.TxnRequest | null;

function opOf(step: Step): M.RequestOp {
  const empty = { requestRange: null, requestPut: null, requestDeleteRange: null, requestTxn: null };
  if (step === null) return empty;
  if ("compare" in step) return { ...empty, requestTxn: step };
  if ("limit" in step) return { ...empty, requestRange: step };
  return "value" in step ? { ...empty, requestPut: step } : { ...empty, requestDeleteRange: step };
}

export function txn(success: readonly Step[], failure: readonly Step[] = [], ...compares: M.Compare[]): M.TxnRequest {
  return { compare: compares, success: success.map(opOf), failure: failure.map(opOf) };
}

/** Returns the call of a user that may read the keys that start with "r" or "b", and write those with "w" or "b". */
export function restrictedCall(changes: Partial<Rights> = {}): Call {
  const check: Rights["check"] = (right, key, rangeEnd) => {
    const isPermitted = [right[0], "b"].includes(key[0]) && (rangeEnd === "" || rangeEnd[0] === key[0]);
    if (!isPermitted) throw etcdError("permissionDenied");
  };
  return callOf({ rights: { ...callOf().rights, user: "ann", check, ...changes } });
}

/** Records what a service does with a stream. */
export class RecordedStream<T> implements Outbound<T> {
  readonly sent: T[] = [];
  isBehind = false;
  isPaused = false;
  ended: Error | "ok" | undefined;

  send(message: T): boolean {
    this.sent.push(message);
    return !this.isBehind;
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
  }

  end(error?: Error): void {
    this.ended ??= error ?? "ok";
  }
}
