import type { CallOptions } from "../../runtime/index.js";
import type { Value } from "../commands.js";
import type { Changes, Entry } from "../entry.js";
import type { EveryOptions, Job, JobRun } from "./every.js";
import type { Lease, LeaseOptions } from "./lease.js";
import type { Lock, LockOptions } from "./lock.js";
import type { Holder } from "./observe.js";
import type { Comparison, LeaseId, TxnResult, TxnOp, Transaction } from "./transaction.js";
import type { WatchOptions } from "./watch.js";

export interface KvCallOptions extends CallOptions {
  /**
   * Told the revision of the store that the answer stands for, just before the call resolves: the one that a write made, or that a
   * read saw. A watch from the next one on misses nothing.
   */
  readonly onRevision?: ((revision: number) => void) | undefined;
}

export interface ListOptions extends CallOptions {
  /** At most so many entries. Default: as many as fit into an answer. */
  readonly limit?: number;
  /** Continue behind this key. */
  readonly after?: string;
  /** Stop before this key. */
  readonly before?: string;
  /** Leave out the values, which are "" then. */
  readonly keysOnly?: boolean;
  /** Read at this revision: that of the first page, for the others. */
  readonly at?: number;
}

export interface PutOptions extends KvCallOptions {
  /** The key goes after this time, unless it is put again before. To append to it does not keep it. */
  readonly ttlMs?: number;
  /**
   * The key goes when this lease ends, unless it is put again without it. Where the lease has ended already, the call throws
   * LeaseEndedError (LEASE_ENDED) and nothing was written.
   */
  readonly lease?: LeaseId;
}

/**
 * A client of the store. Every call waits until the store has answered, through any number of failures, unless its
 * options limit it; each write then happened exactly once. Many calls may be outstanding: they travel together, and take
 * effect in the order in which they were made, as far as they concern the same key.
 *
 * Every call throws InvalidArgumentError for wrong arguments; TimeoutError (code TIMEOUT) or AbortError (code ABORTED)
 * when a limit ended it, `maybeApplied` saying whether its write may happen all the same; SessionExpiredError when the
 * servers have forgotten this client while the fate of a write was open; ClosedError after close(); RemoteError where
 * the servers do not understand it. A write beyond the limits of the cluster throws ValueTooLargeError (VALUE_TOO_LARGE) or
 * StoreFullError (STORE_FULL), and nothing was written. Keys and values are any strings without halves of surrogate pairs.
 */
export interface Clerk {
  /** The value, "" where the key is absent. */
  get(key: string, options?: KvCallOptions): Promise<string>;
  put(key: string, value: Value, options?: PutOptions): Promise<void>;
  /** Creates the key where it is absent. */
  append(key: string, value: string, options?: KvCallOptions): Promise<void>;
  /** Value and version; null where the key is absent. */
  read(key: string, options?: KvCallOptions): Promise<{ value: string; version: number } | null>;
  /**
   * Writes only if the key is at `version`; 0 means absent. `ok`: the write happened, and `version` is the new one. Not
   * `ok`: nothing happened, and `version` is the stored one, 0 where the key is absent.
   */
  putIf(key: string, value: Value, version: number, options?: KvCallOptions): Promise<{ ok: boolean; version: number }>;
  /** Whether the key existed. */
  delete(key: string, options?: KvCallOptions): Promise<boolean>;
  /** All that is known about a key, whether it holds text or bytes; null where it is absent. */
  entry(key: string, options?: KvCallOptions): Promise<Entry | null>;
  /** The keys that begin with `prefix`, in their order. Give the `revision` of the first page as `at` for the others. */
  list(prefix: string, options?: ListOptions): Promise<{ entries: Entry[]; revision: number; more: boolean }>;
  /** Deletes the keys that begin with `prefix` in one revision, and returns their number. `from` and `before` narrow the range. */
  deleteRange(prefix: string, options?: KvCallOptions & { from?: string; before?: string }): Promise<number>;
  /**
   * Reads and writes several keys as one: `body` sees one revision, and its writes happen all together, if nothing that it has
   * read was changed meanwhile. Otherwise it runs again, so it should do nothing else. An error that it throws ends the transaction.
   *
   * Once `body` has used a key, this clerk's later writes to that key wait for the transaction, unless `body` awaits something other
   * than `tx` for 100 ms. Transactions that keep losing to each other take turns, by a lock below `locks/KEY/`.
   */
  transaction<T>(body: (tx: Transaction) => T | Promise<T>, options?: KvCallOptions): Promise<T>;
  /**
   * Compares, then carries out one list of steps or the other, all of it or nothing. Transactions are made of this.
   * `clerk.compare([["stock", "value", "=", "1"]], [["put", "stock", "0"]], [["get", "stock"]])`
   */
  compare(
    comparisons: readonly Comparison[],
    then: readonly TxnOp[],
    otherwise?: readonly TxnOp[],
    options?: CallOptions,
  ): Promise<TxnResult>;
  /**
   * Every change to keys that begin with `prefix`, once and in order, one item a revision, through any failure. `from`: the first
   * revision wanted; by default from now on.
   */
  watch(prefix: string, options?: WatchOptions): AsyncIterable<Changes>;
  /**
   * Opens a lease, and keeps it up until it is released, this client is closed or the process dies. Then the keys that were put with
   * it go, all in one revision: `clerk.put("services/web/1", address, { lease })`.
   */
  lease(options?: LeaseOptions): Promise<Lease>;
  /**
   * Waits for its turn, and holds the lock until it is released or its holder dies. First come, first served, also
   * within one process: a holder that asks for the same lock again waits for itself. Let the resource that it protects remember the highest `token`, and refuse all lower ones: a holder that slept does not know yet that it is none.
   */
  lock(name: string, options?: LockOptions): Promise<Lock>;
  /** Null where somebody holds the lock. `value`: as with `elect`. */
  tryLock(name: string, options?: LockOptions & { readonly value?: string }): Promise<Lock | null>;
  /** A lock for up to `places` holders at a time; all clients must give the same number. Their tokens tell them apart; a higher one does not end the others. */
  semaphore(name: string, places: number, options?: LockOptions): Promise<Lock>;
  /**
   * Waits until this process leads, and leads until the lock is released or lost. The same lock as that of `lock`, whose holder
   * tells the others something of itself: `value`, for instance its address.
   */
  elect(name: string, value?: string, options?: LockOptions): Promise<Lock>;
  /** Tells who leads, or holds the lock: now, and after each change. Null: nobody. */
  observe(name: string, options?: { readonly signal?: AbortSignal }): AsyncIterable<Holder | null>;
  /**
   * Runs a job once per period, in one of all processes that call this with the same name and period. A run whose process dies is
   * repeated by another one, under a higher token. No period is left out: those that were missed run one after the other,
   * unless `skipMissed` is set. The processes compare their wall clocks, follow the majority, and report a wrong one to `onError`.
   */
  every(name: string, periodMs: number, job: (run: JobRun) => unknown, options?: EveryOptions): Job;
  /**
   * Refuses further calls, leaves its locks, ends its leases and watches (ClosedError), waits for all other outstanding calls, then ends this
   * client's session on the servers, unless it shares one.
   */
  close(options?: CallOptions): Promise<void>;
  /** close(), giving up after a second: a session that was not ended makes room for others in time. */
  [Symbol.asyncDispose](): Promise<void>;
}
