// Helps the queue's calls to take part in a transaction, their own or the program's.

import type { Transaction } from "../kvraft/internal.js";
import { getOrMake } from "../runtime/index.js";
import type { IdWrite } from "./ids.js";

const lastCalls = new WeakMap<Transaction, Map<string, Promise<unknown>>>();

/**
 * Runs `call` after the transaction's earlier calls on the same subject, which is an id's or a letter's key. Two
 * concurrent calls would both read the state before either has written.
 */
export function inTurn<T>(tx: Transaction, subject: string, call: () => Promise<T>): Promise<T> {
  const calls = getOrMake(lastCalls, tx, () => new Map<string, Promise<unknown>>());
  const result = calls.get(subject)?.then(call, call) ?? call();
  calls.set(subject, result);
  return result;
}

export function writeThrough(tx: Transaction, writes: readonly IdWrite[]): void {
  for (const [kind, key, value, lifetime] of writes) {
    if (kind === "put") tx.put(key, value, lifetime);
    else tx.delete(key);
  }
}
