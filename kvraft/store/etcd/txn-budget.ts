// The budget of an etcd transaction that goes through the log (writes.ts). It limits the transaction's work, so that no
// command holds up the log for long, and the bytes of its result, which a client session caches. A transaction that
// exceeds either limit fails. The amounts are the same on every replica, and must stay so.
//
// The `spend…` methods draw on this budget. The runtime's `charge` and `mustPause` are a separate matter: they measure
// the current time slice, so that a long command can pause for the event loop. They never make a transaction fail.

import { charge, mustPause, type Steps } from "../../../runtime/index.js";
import {
  EtcdRowAt,
  Failure,
  MAX_TXN_RESULT_BYTES,
  MAX_TXN_WORK,
  SortOrder,
  SortTarget,
  StepKind,
} from "../../etcd-commands.js";
import type { DeleteStep, EtcdRow, RangeStep } from "../../etcd-commands.js";
import { sizeOf } from "../items/items.js";
import { fromStored } from "../items/stored-value.js";
import { MAX_EAGER_DELETES } from "../keyspace.js";
import { etcdRowOf, findRange, isKeysOnly, type Keys, type Work } from "./ranges.js";

/** The work of putting a key, and of deleting a key in a range. Visiting a key counts as 1. */
export const WRITE_WORK = 4;
const DELETE_WORK = 8;
/** A put that keeps a key's value copies it. Copying this many bytes counts as 1. */
export const COPIED_BYTES_PER_WORK = 1024;
/** The store counts the keys of a range by blocks. Counting this many counts as 1. */
const COUNTED_KEYS_PER_WORK = 1024;
/** An upper bound on the bytes of a row in a result, without its key and value. */
const ROW_BYTES = 48;

/** Unwinds a failed transaction. It is no `Error`, because capturing a stack would cost more than the command. */
export class Abort {
  readonly failure: Failure;

  constructor(failure: Failure) {
    this.failure = failure;
  }
}

export function abort(failure: Failure): never {
  // eslint-disable-next-line typescript/only-throw-error -- `Txn.apply` and `applyEtcdPut` catch it
  throw new Abort(failure);
}

/** Each method that spends from the budget throws an `Abort` if that exceeds a limit. */
export class TxnBudget {
  #spentWork = 0;
  #spentBytes = 0;

  spendWork(work: number): void {
    this.#spentWork += work;
    if (this.#spentWork > MAX_TXN_WORK) abort(Failure.readsTooMuch);
  }

  /** Spends the bytes that a key and its value take in the result. */
  spendRow(key: string, valueBytes: number): void {
    // A key has one character for each byte. A result encodes it as UTF-8, which takes up to two bytes a character.
    this.#spentBytes += ROW_BYTES + 2 * key.length + valueBytes;
    if (this.#spentBytes > MAX_TXN_RESULT_BYTES) abort(Failure.readsTooMuch);
  }

  /** Spends the work of having counted this many keys. */
  spendCounting(keyCount: number): void {
    this.spendWork(keyCount / COUNTED_KEYS_PER_WORK);
  }

  /** Spends the work of deleting a range of this many keys. A large range is deleted lazily, which caps the work. */
  spendDelete(keyCount: number): void {
    this.spendCounting(keyCount);
    this.spendWork(DELETE_WORK * Math.min(keyCount, MAX_EAGER_DELETES));
  }

  /** Runs a computation of ranges.ts, and spends the work that it yields. */
  *spendOn<T>(computation: Work<T>): Steps<T> {
    for (;;) {
      const next = computation.next();
      if (next.done === true) return next.value;
      this.spendWork(next.value);
      if (mustPause()) yield;
    }
  }

  /** Reads a range of `keys`, and spends its work and its rows. */
  *readRows(keys: Keys, step: RangeStep): Steps<[rows: EtcdRow[], more: boolean, count: number]> {
    const [items, more, count] = yield* this.spendOn(findRange(keys, step));

    // Each row is paid for as it is copied, so that a result beyond the limit never reaches the heap.
    const rows = new Array<EtcdRow>(items.length);
    for (let index = 0; index < rows.length; index++) {
      const row = etcdRowOf(items.at(index), isKeysOnly(step));
      this.spendRow(row[EtcdRowAt.key], sizeOf(row[EtcdRowAt.value]));
      rows[index] = plainRowOf(row);
      charge(1);
      if (mustPause()) yield;
    }
    return [rows, more, count];
  }

  /** Returns a separate budget that has as much left as this one. */
  copyBudget(): TxnBudget {
    const copy = new TxnBudget();
    copy.#spentWork = this.#spentWork;
    copy.#spentBytes = this.#spentBytes;
    return copy;
  }

  allowMoreWork(work: number): void {
    this.#spentWork -= work;
  }
}

/** Returns the range step that reads the keys which a delete removes. Each 0 leaves an option of the range unset. */
export function rangeOf([, key, rangeEnd]: DeleteStep): RangeStep {
  return [
    StepKind.range,
    key,
    rangeEnd,
    /* limit */ 0,
    /* revision */ 0,
    SortOrder.none,
    SortTarget.key,
    /* flags */ 0,
    /* minModified */ 0,
    /* maxModified */ 0,
    /* minCreated */ 0,
    /* maxCreated */ 0,
  ];
}

/**
 * Returns the row with a plain value. The store keeps a long string in encoded form, but the result of a write is
 * cached in its session and sent to other nodes, so it needs the string itself.
 */
export function plainRowOf([key, value, ...rest]: EtcdRow): EtcdRow {
  return [key, fromStored(value), ...rest];
}
