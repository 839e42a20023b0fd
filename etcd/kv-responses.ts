// Converts the store's results to the responses of the KV service.

import { borrowValue, branchesOf, etcdRowOf, EtcdRowAt, undecoded, StepKind } from "../kvraft/internal.js";
import type { Branches, DeleteResult, EtcdRow, EtcdStep, EtcdTxnResult, FoundItems } from "../kvraft/internal.js";
import type {
  Item,
  ItemRefs,
  LocalRangeResult,
  PutResult,
  RangeResult,
  RangeStep,
  StepResult,
} from "../kvraft/internal.js";
import type * as M from "./messages.js";

export function keyValueOf(row: EtcdRow): M.KeyValue {
  return {
    key: row[EtcdRowAt.key],
    createRevision: row[EtcdRowAt.created],
    modRevision: row[EtcdRowAt.modified],
    version: row[EtcdRowAt.version],
    value: undecoded(row[EtcdRowAt.value]),
    lease: row[EtcdRowAt.lease],
  };
}

/**
 * A key/value pair that the protobuf or JSON encoder reads without copying the value from the store. Its value is
 * fetched on demand, because the encoder's first pass, which only adds up sizes, does not read it.
 */
class BorrowedKeyValue implements M.KeyValue {
  readonly key: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: Item["lease"];
  readonly #valueSource: Item | null;

  constructor(item: Item, keysOnly: boolean) {
    const row = etcdRowOf(item, true);
    this.key = row[EtcdRowAt.key];
    this.createRevision = row[EtcdRowAt.created];
    this.modRevision = row[EtcdRowAt.modified];
    this.version = row[EtcdRowAt.version];
    this.lease = row[EtcdRowAt.lease];
    this.#valueSource = keysOnly ? null : item;
  }

  get value(): string | Uint8Array {
    return this.#valueSource === null ? "" : undecoded(borrowValue(this.#valueSource));
  }
}

/** The keys of a large range. They stay in the store's form, and each is converted only when it is encoded. */
class FoundKeyValues implements M.LazyKeyValues {
  readonly #items: ItemRefs;
  readonly #keysOnly: boolean;
  /** The item that was read last, because the encoder asks for its size next. */
  #item: Item | undefined;
  #index = -1;

  constructor({ items, keysOnly }: FoundItems) {
    this.#items = items;
    this.#keysOnly = keysOnly;
  }

  get length(): number {
    return this.#items.length;
  }

  /** The value may be a view of the store's memory, so only an encoder may call this. The iterator returns copies. */
  at(index: number): M.KeyValue {
    return new BorrowedKeyValue(this.#itemAt(index), this.#keysOnly);
  }

  valueBytesAt(index: number): number {
    return this.#keysOnly ? 0 : this.#itemAt(index).bytes;
  }

  #itemAt(index: number): Item {
    if (index !== this.#index) this.#item = this.#items.at((this.#index = index));
    return this.#item as Item;
  }

  *[Symbol.iterator](): Generator<M.KeyValue> {
    for (let index = 0; index < this.length; index++) {
      yield keyValueOf(etcdRowOf(this.#items.at(index), this.#keysOnly));
    }
  }
}

export function rangeResponseOf(
  header: M.ResponseHeader,
  [, rows, more, count, found]: LocalRangeResult,
): M.RangeResponse {
  return { header, kvs: found === undefined ? (rows ?? []).map(keyValueOf) : new FoundKeyValues(found), more, count };
}

export function putResponseOf(header: M.ResponseHeader, [, previous]: PutResult): M.PutResponse {
  return { header, prevKv: previous === null ? undefined : keyValueOf(previous) };
}

export function deleteResponseOf(header: M.ResponseHeader, [, deleted, previous]: DeleteResult): M.DeleteRangeResponse {
  return { header, deleted, prevKvs: previous.map(keyValueOf) };
}

/** The results of a writing transaction's ranges at earlier revisions, which kv-history.ts reads afterwards. */
export type OldRanges = ReadonlyMap<RangeStep, RangeResult>;

export function txnResponseOf(
  header: M.ResponseHeader,
  [, success, failure]: Branches,
  [, succeeded, results]: EtcdTxnResult,
  oldRanges?: OldRanges,
): M.TxnResponse {
  const steps = succeeded ? success : failure;
  const responses = steps.map((step, i) => stepResponseOf(step, results[i] as StepResult, oldRanges));
  return { header, succeeded, responses };
}

/**
 * As in etcd, the header of a step has only the revision after that step, and the header of a nested transaction is
 * empty.
 */
function stepResponseOf(step: EtcdStep, result: StepResult, oldRanges: OldRanges | undefined): M.ResponseOp {
  // Every step's result is a tuple that starts with its revision, and every step is a tuple that starts with its kind.
  const header = { revision: result[0] };
  switch (step[0]) {
    case StepKind.range:
      return { responseRange: rangeResponseOf(header, oldRanges?.get(step) ?? (result as RangeResult)) };
    case StepKind.put:
      return { responsePut: putResponseOf(header, result as PutResult) };
    case StepKind.delete:
      return { responseDeleteRange: deleteResponseOf(header, result as DeleteResult) };
    case StepKind.txn:
      return { responseTxn: txnResponseOf({}, branchesOf(step), result as EtcdTxnResult, oldRanges) };
  }
}
