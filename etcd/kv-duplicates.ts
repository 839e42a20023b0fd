// etcd's rule against writing a key twice in one transaction, checked in O(n log n) per level of nesting.
//
// A branch may not put a key twice, or put a key that it deletes. The two branches of a nested transaction exclude each
// other, so they never conflict. etcd's check has two gaps, which clients may rely on and the store handles: it misses
// a delete with the range end "\0" (up to the last key), and it misses a conflict between two nested transactions if
// the one with the put comes first.

import {
  DeleteStepAt,
  PutStepAt,
  StepKind,
  TxnStepAt,
  type ByteString,
  type DeleteStep,
  type EtcdStep,
} from "../kvraft/internal.js";
import { bisect, KeySet } from "../runtime/index.js";
import { etcdError } from "./errors.js";

interface Writes {
  readonly puts: KeySet;
  readonly deletes: readonly DeleteStep[];
}

/** Returns the writes of a branch, including nested ones. @throws EtcdError if they conflict. */
export function checkDuplicates(steps: readonly EtcdStep[]): Writes {
  const puts = new KeySet();
  const deletes: DeleteStep[] = [];
  const deleted = new IntervalSet();
  const addPut = (key: ByteString): void => {
    if (puts.has(key) || deleted.has(key)) throw etcdError("duplicateKey");
    puts.add(key);
  };
  const addDelete = (step: DeleteStep): void => {
    deletes.push(step);
    deleted.add(step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd] || `${step[DeleteStepAt.key]}\0`);
  };
  for (const step of steps) if (step[0] === StepKind.delete) addDelete(step);
  for (const step of steps) {
    if (step[0] !== StepKind.txn) continue;
    const success = checkDuplicates(step[TxnStepAt.success]);
    const failure = checkDuplicates(step[TxnStepAt.failure]);
    for (const key of success.puts.values()) addPut(key);
    for (const key of failure.puts.values()) if (!success.puts.has(key)) addPut(key);
    for (const nested of [...success.deletes, ...failure.deletes]) addDelete(nested);
  }
  for (const step of steps) if (step[0] === StepKind.put) addPut(step[PutStepAt.key]);
  return { puts, deletes };
}

/** A union of half-open intervals of keys. */
class IntervalSet {
  /** The sorted bounds of the disjoint intervals: starts at even indexes, and ends at odd ones. */
  readonly #bounds: ByteString[] = [];

  has(key: ByteString): boolean {
    return this.#countWhile((bound) => bound <= key) % 2 === 1;
  }

  add(from: ByteString, to: ByteString): void {
    if (to <= from) return;
    const first = this.#countWhile((bound) => bound < from);
    const last = this.#countWhile((bound) => bound <= to);
    this.#bounds.splice(first, last - first, ...(first % 2 === 0 ? [from] : []), ...(last % 2 === 0 ? [to] : []));
  }

  /** Counts the leading bounds that satisfy a condition, by binary search. */
  #countWhile(holds: (bound: ByteString) => boolean): number {
    return bisect(0, this.#bounds.length, (at) => !holds(this.#bounds[at] as ByteString));
  }
}
