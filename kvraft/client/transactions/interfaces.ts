// The two sides of a transaction: what the program's function gets, and what the Clerk provides.

import type { Value } from "../../commands.js";
import type { Entry } from "../../entry.js";
import type { RangeOptions } from "../call-options.js";
import type { StoreClient } from "../calls.js";
import type { Lifetime } from "../values.js";
import type { SharedContention } from "./contention/shared-contention.js";

/**
 * The handle that a transaction's function reads and writes through. Reads see one revision of the store, plus the
 * transaction's own writes. Writes are buffered until the function returns, and then commit atomically.
 * A write after the return never commits: it fails the whole transaction, or throws if the commit has been sent.
 *
 * To add to a counter that many transactions change, call `incrementOnCommit(tx, key)`. To delete a range of keys, call
 * `deleteRangeOnCommit(tx, prefix)`.
 */
export interface Transaction {
  /** Returns the key's value, or `""` if the key does not exist. */
  get(key: string): Promise<string>;
  /** Returns the key's value parsed as JSON, or `null` if the key does not exist, like `Clerk.getJSON`. */
  getJSON<T = unknown>(key: string): Promise<T | null>;
  /**
   * Returns the key's entry, or `null` if the key does not exist. After a `put` in this transaction the entry has the
   * new value, but its version and revisions are still the stored ones (0 for a new key).
   */
  entry(key: string): Promise<Entry | null>;
  /**
   * Returns the keys that start with `prefix`, like `Clerk.list`. The transaction runs again if a key in the range that
   * it read is inserted, changed or deleted before the commit. A transaction that also writes may list 128 ranges of
   * any size.
   */
  list(prefix: string, options?: RangeOptions): Promise<{ entries: Entry[]; more: boolean }>;
  /** Buffers a put. */
  put(key: string, value: Value, options?: Lifetime): void;
  /** Buffers a put of `JSON.stringify(value)`, like `Clerk.putJSON`. */
  putJSON(key: string, value: unknown, options?: Lifetime): void;
  /** Buffers a delete. */
  delete(key: string): void;
}

/** The state that the transactions of one Clerk share. */
export interface TransactionContext {
  readonly client: StoreClient;
  readonly contention: SharedContention;
  /** Returns the id for the lease that implements a key's TTL. */
  readonly newLease: () => number;
}
