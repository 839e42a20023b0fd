// The two sides of a transaction: what the program's function gets, and what the Clerk provides (transactor.ts).

import type { Runtime } from "../../../runtime/index.js";
import type { Compacted, EntryResult, ListResult, Value } from "../../commands.js";
import type { Entry } from "../../entry.js";
import type { RangeOptions } from "../call-options.js";
import type { Range } from "../ranges/ranges.js";
import type { Lifetime } from "../values.js";
import type { CommitHost } from "./commit.js";
import type { TransactionOrder } from "./transaction-order.js";
import type { SelfConflicts } from "./self-conflicts.js";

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

/** The clerk operations that a transaction needs. */
export interface TransactionHost extends CommitHost {
  /** Decides when the transaction may go on, among the other calls of its clerk. */
  readonly order: TransactionOrder;
  /** Reads a key at revision `at`, or at the latest revision if `at` is 0. */
  readonly read: (key: string, at: number) => Promise<EntryResult | Compacted>;
  /** Reads one page of a range at revision `at`, or at the latest revision if `at` is 0. */
  readonly list: (range: Range, at: number) => Promise<ListResult | Compacted>;
  /** Returns the id for the lease that implements a key's TTL. */
  readonly newLease: () => number;
  readonly runtime: Runtime;
  /** Tells whether the transaction's conflicts are its own function's fault. */
  readonly selfConflicts: SelfConflicts;
  /**
   * Called instead of `commit` for a read-only transaction, with the revision that it read, or 0 if it read nothing.
   */
  readonly onReadOnly: (revision: number) => void;
  /** Waits until the next attempt may start. */
  readonly beforeRetry: () => Promise<void>;
  /** Aborts when the transaction times out or is cancelled. Undefined if it has neither a timeout nor a signal. */
  readonly signal: AbortSignal | undefined;
  /** Waits for `work`, but rejects once `signal` aborts or the Clerk's `close` gives up. */
  readonly unlessCancelled: <T>(work: Promise<T>) => Promise<T>;
  /** Throws if one of those two has happened. */
  readonly throwIfCancelled: () => void;
}
