// The public interface of the key/value client, which is named `Clerk` as in MIT's 6.824 labs. clerk.ts implements it.

import type { CallOptions } from "../../runtime/index.js";
import type { Value } from "../commands.js";
import type { Changes, Entry } from "../entry.js";
import type {
  DeleteBounds,
  IncrementOptions,
  KvCallOptions,
  ListOptions,
  PutOptions,
  TransactionOptions,
} from "./call-options.js";
import type { Comparison, TxnOp, TxnResult } from "./compare.js";
import type { Followed, FollowOptions } from "./watches/follow.js";
import type { EveryOptions, Job, JobRun } from "./jobs/every.js";
import type { CronSchedule } from "./jobs/schedule.js";
import type { Lease, LeaseOptions } from "./leases/lease.js";
import type { HeldLock, Lock, LockOptions } from "./locks/lock.js";
import type { Holder } from "./locks/observe.js";
import type { Transaction } from "./transactions/interfaces.js";
import type { WatchOptions } from "./watches/watch.js";

/**
 * A client of the key-value store.
 *
 * Each call retries through any number of failures until it has a result, unless `timeoutMs` or `signal` ends it first.
 * A write that resolves has been applied exactly once. Concurrent calls are batched, and calls on the same key take
 * effect in the order in which they were made. Keys and string values may be any well-formed strings (no lone
 * surrogates).
 *
 * Any call can fail with:
 * - `InvalidArgumentError` if an argument is invalid or surplus, or if an option is misspelt or belongs to another
 *   call.
 * - `TimeoutError` (`TIMEOUT`) or `AbortError` (`ABORTED`). Its `maybeApplied` says whether the write may still take
 *   effect.
 * - `SessionExpiredError` if the servers dropped the client's session while the outcome of a write was unknown.
 * - `ClosedError` after `close()`.
 * - `RemoteError` if the servers do not understand the request.
 *
 * A write that exceeds the cluster's limits changes nothing, and rejects with `ValueTooLargeError` (`VALUE_TOO_LARGE`)
 * or `StoreFullError` (`STORE_FULL`).
 *
 * A sharded store places each key by its folder, the text before its first "/". Revisions, and the fencing tokens of
 * locks, are then comparable only within a folder. A call that would span folders rejects with `CrossFolderError`
 * (`CROSS_FOLDER`). A write rejects with `GroupLeftError` (`GROUP_LEFT`) if it was sent to a replica group that has
 * since left the store and no longer replies. The outcome of that write is unknown.
 *
 * `get`, `getJSON` and `read` can reject with `CompactedError` in one rare case, after which you can simply read the
 * key again. It takes a read that is made between two overlapping writes of the key by this Clerk, and so must return
 * the value between them. The store must have compacted that revision, and must also have lost the result that it
 * logged for the read. It loses that result if the Clerk's session expires during an outage, or if another client grows
 * the value beyond 1 MiB meanwhile.
 */
export interface Clerk {
  /**
   * Returns the key's value, or `""` if the key does not exist.
   * @throws NotTextError if the key holds bytes. Read those with {@link Clerk.entry}.
   * @throws CompactedError in the rare case that {@link Clerk} describes. Read the key again.
   *
   * @example
   * ```ts
   * const color = await clerk.get("config/color", { timeoutMs: 2000 });
   * console.log(color || "not set");
   * ```
   */
  get(key: string, options?: KvCallOptions): Promise<string>;
  /**
   * Sets the key to a string or to bytes, and creates it if necessary.
   *
   * @example
   * ```ts
   * await clerk.put("config/color", "blue");
   * await clerk.put("sessions/42", new Uint8Array([1, 2, 3]), { ttlMs: 60_000 });
   * ```
   */
  put(key: string, value: Value, options?: PutOptions): Promise<void>;
  /**
   * Returns the key's value parsed as JSON, or `null` if the key does not exist. `T` is not checked.
   * @throws NotJsonError if the value is not JSON.
   * @throws CompactedError as {@link Clerk.get} does.
   *
   * @example
   * ```ts
   * const user = await clerk.getJSON<{ name: string }>("users/1");
   * console.log(user?.name ?? "no such user");
   * ```
   */
  getJSON<T = unknown>(key: string, options?: KvCallOptions): Promise<T | null>;
  /**
   * Sets the key to `JSON.stringify(value)`. It refuses a value that holds an object whose contents JSON drops, such as
   * a Promise, Map, Set, Error or Headers.
   *
   * @example
   * ```ts
   * await clerk.putJSON("users/1", { name: "Ada" }, { ttlMs: 60_000 });
   * ```
   */
  putJSON(key: string, value: unknown, options?: PutOptions): Promise<void>;
  /**
   * Atomically adds the integer `by` (default: 1) to the decimal integer that the key holds, and returns the sum. An
   * absent key counts as 0, and a key keeps its TTL or lease. With `ttlMs`, a counter that this call creates expires
   * after that time.
   * @throws OutOfBoundsError if the sum would be below `atLeast` or above `atMost`. The key then stays as it is.
   * @throws NotIntegerError if the key holds anything but an integer.
   * @throws OverflowError if the sum is not a safe integer.
   *
   * @example
   * ```ts
   * console.log("visit number", await clerk.increment("visits"));
   * if ((await clerk.increment("rate/ada", 1, { ttlMs: 60_000 })) > 100) console.log("too many requests this minute");
   * console.log("seat number", await clerk.increment("seats/taken", 1, { atMost: 40 }));
   * ```
   */
  increment(key: string, by?: number, options?: IncrementOptions): Promise<number>;
  /**
   * Makes the key expire `ttlMs` from now, in place of any TTL or lease that it had, and returns whether it exists. The
   * value stays, but this is a write: it raises the key's version, and watches see a put.
   *
   * @example
   * ```ts
   * if (!(await clerk.touch("sessions/42", 30 * 60_000))) console.log("the session has expired");
   * ```
   */
  touch(key: string, ttlMs: number, options?: KvCallOptions): Promise<boolean>;
  /**
   * Atomically appends a string to the key's value. Creates the key if it does not exist.
   * @throws NotTextError if the key holds bytes.
   *
   * @example
   * ```ts
   * await clerk.append("audit/42", "logged in\n");
   * ```
   */
  append(key: string, value: string, options?: KvCallOptions): Promise<void>;
  /**
   * Returns the key's value and version, or `null` if the key does not exist. The version is for {@link Clerk.putIf}.
   * @throws NotTextError if the key holds bytes.
   * @throws CompactedError in the rare case that {@link Clerk} describes. Read the key again.
   *
   * @example
   * ```ts
   * const found = await clerk.read("config/color");
   * if (found !== null) console.log(found.value, found.version);
   * ```
   */
  read(key: string, options?: KvCallOptions): Promise<{ value: string; version: number } | null>;
  /**
   * Compare-and-swap: writes only if the key is at `version`. Version 0 means that the key must not exist.
   *
   * If the result's `ok` is true, its `version` is the new version. Otherwise nothing was written, and `version` is the
   * stored version, or 0 if the key does not exist.
   *
   * @example
   * ```ts
   * const found = await clerk.read("counter");
   * const next = String(Number(found?.value ?? 0) + 1);
   * const { ok } = await clerk.putIf("counter", next, found?.version ?? 0);
   * if (!ok) console.log("another client wrote first");
   * ```
   */
  putIf(key: string, value: Value, version: number, options?: PutOptions): Promise<{ ok: boolean; version: number }>;
  /**
   * Deletes the key, and returns whether it existed.
   *
   * @example
   * ```ts
   * const existed = await clerk.delete("sessions/42");
   * console.log(existed ? "deleted" : "not found");
   * ```
   */
  delete(key: string, options?: KvCallOptions): Promise<boolean>;
  /**
   * Returns the key's value (a string or bytes) with its version, revisions, lease and time left, or `null` if the key
   * does not exist.
   *
   * @example
   * ```ts
   * const entry = await clerk.entry("avatars/42");
   * if (entry?.value instanceof Uint8Array) console.log(entry.value.length, entry.modified);
   * ```
   */
  entry(key: string, options?: KvCallOptions): Promise<Entry | null>;
  /**
   * Returns the keys that start with `prefix` at one revision, sorted by their UTF-8 bytes. Without `limit` it returns
   * all of them; {@link Clerk.scan} needs less memory. `more` says whether `limit` has left any out.
   *
   * The package also exports two functions: `countKeys(clerk, prefix)` counts the keys without fetching them, and
   * `parseJSON(entry)` reads an entry that `putJSON` wrote.
   * @throws CompactedError if revision `at` has been compacted, or if the range keeps changing faster than it can be
   * read.
   * @throws CrossFolderError in a sharded store, unless `prefix` names a folder, as "users/" does.
   *
   * @example
   * ```ts
   * const { entries: all } = await clerk.list("users/");
   * const first = await clerk.list("users/", { limit: 100 });
   * if (first.more) await clerk.list("users/", { limit: 100, after: first.entries.at(-1)!.key, at: first.revision });
   * const { entries: last } = await clerk.list("users/", { reverse: true, limit: 10 });
   * console.log(all.length, last[0]?.key);
   * ```
   */
  list(prefix: string, options?: ListOptions): Promise<{ entries: Entry[]; revision: number; more: boolean }>;
  /**
   * Yields the keys that start with `prefix` at one revision, in order. It holds one page of about 1 MiB at a time, and
   * `timeoutMs` limits the wait for each page. Your loop is free to take its time, and to change the keys that it has
   * received.
   *
   * The package also exports two functions: `countKeys(clerk, prefix)` counts the keys without fetching them, and
   * `parseJSON(entry)` reads an entry that `putJSON` wrote.
   *
   * In a sharded store, a prefix that spans folders merges all shards. It holds one page of each, reads each at its own
   * revision, and refuses `at` and `onRevision`.
   * @throws CompactedError from the iterator, if the revision has been compacted and a key that was still to come has
   * changed.
   *
   * @example
   * ```ts
   * for await (const { key, value } of clerk.scan("users/")) console.log(key, value);
   * ```
   */
  scan(prefix: string, options?: ListOptions): AsyncIterable<Entry>;
  /**
   * Deletes all keys that start with `prefix` in one revision, and returns how many there were. `from` (inclusive),
   * `after` and `before` (both exclusive) narrow the range. If a short prefix such as `""` also deletes locks or jobs,
   * the call warns.
   * @throws CrossFolderError in a sharded store, unless `prefix` names a folder, as "users/" does.
   *
   * @example
   * ```ts
   * const count = await clerk.deleteRange("logs/", { before: "logs/2025" });
   * console.log(`deleted ${count} keys`);
   * ```
   */
  deleteRange(prefix: string, options?: KvCallOptions & DeleteBounds): Promise<number>;
  /**
   * Runs `body` as an optimistic transaction, and returns its result. All reads see one revision. The writes commit
   * atomically if none of the keys read has changed meanwhile. Otherwise `body` runs again, so it should have no other
   * side effects. If `body` throws, nothing is written and the call rejects with that error. If `body` returns, even
   * early, its writes are committed. A write after the return never commits. If a branch that `body` has not
   * awaited makes one, directly or after a read of `tx`, nothing is written and the call rejects with
   * `INVALID_ARGUMENT`. It also does so after a few attempts if `body` writes through the Clerk what it has read
   * through `tx`, because no commit could succeed.
   *
   * Once `body` has used a key, this clerk's later writes to that key wait until the transaction ends. That would
   * be a deadlock if `body` itself awaited such a write. So the writes go ahead once `body` has spent 100 ms awaiting
   * something other than `tx`.
   *
   * Transactions that keep conflicting queue up on a lock under `locks/KEY/`. To add to a counter without a conflict,
   * call the package's function `incrementOnCommit(tx, key)`.
   * @throws CrossFolderError in a sharded store, unless all keys are in one folder.
   *
   * @example
   * ```ts
   * await clerk.transaction(async (tx) => {
   *   const alice = Number(await tx.get("balance/alice"));
   *   const bob = Number(await tx.get("balance/bob"));
   *   if (alice < 10) throw new Error("insufficient funds");
   *   tx.put("balance/alice", String(alice - 10));
   *   tx.put("balance/bob", String(bob + 10));
   * });
   * ```
   */
  transaction<T>(body: (tx: Transaction) => T | Promise<T>, options?: TransactionOptions): Promise<T>;
  /**
   * Atomically runs `then` if all comparisons hold, and `otherwise` if not, like etcd's `Txn`.
   * {@link Clerk.transaction} is built on this primitive. Each list may have up to 10,000 elements.
   * @throws CrossFolderError in a sharded store, unless all keys are in one folder.
   *
   * @example
   * ```ts
   * const { ok, results } = await clerk.compare(
   *   [["stock", "value", "=", "1"]],
   *   [["put", "stock", "0"]],
   *   [["get", "stock"]],
   * );
   * if (!ok) console.log("the stock is", results[0]);
   * ```
   */
  compare(
    comparisons: readonly Comparison[],
    then: readonly TxnOp[],
    otherwise?: readonly TxnOp[],
    options?: KvCallOptions,
  ): Promise<TxnResult>;
  /**
   * Yields every change to the keys that start with `prefix`, exactly once and in order, with one item per revision.
   * The watch resumes automatically after a failover or a lost connection. It starts at revision `from`, by default the
   * next one. Leaving the loop ends it, and closing the clerk ends the loop without an error.
   * @throws CompactedError from the iterator, if a revision that the watch needs has been compacted, or if `from` lies
   * beyond the next revision of the store.
   * @throws CrossFolderError from the iterator in a sharded store, unless `prefix` names a folder, as "config/" does,
   * or `exact` is set.
   *
   * @example
   * ```ts
   * const { entries, revision } = await clerk.list("config/");
   * console.log(entries);
   * for await (const { changes } of clerk.watch("config/", { from: revision + 1 })) {
   *   for (const change of changes) console.log(change.key, change.type === "put" ? change.entry.value : "deleted");
   * }
   * ```
   */
  watch(prefix: string, options?: WatchOptions): AsyncIterable<Changes>;
  /**
   * Keeps a local copy of the keys that start with `prefix`. It yields their values at once, and again after each
   * revision that changes some. With `coalesce`, a slow loop skips to the present. If it falls behind the store's
   * history, it lists the keys again. With `exact: true`, it follows only the key that equals `prefix`. Closing the
   * clerk ends the loop without an error.
   * @throws CrossFolderError from the iterator in a sharded store, unless `prefix` names a folder, as "config/" does,
   * or `exact` is set.
   *
   * @example
   * ```ts
   * for await (const { values } of clerk.follow("config/")) console.log(values.get("config/color"));
   * ```
   */
  follow(prefix: string, options?: FollowOptions): AsyncIterable<Followed>;
  /**
   * Grants a lease, and renews it automatically until it is released, the clerk is closed or the process dies. All keys
   * attached to the lease are then deleted in one revision. A sharded store requires the option `folder`, and the lease
   * then holds only keys of that folder.
   *
   * @example
   * ```ts
   * const lease = await clerk.lease({ ttlMs: 5000 });
   * lease.signal.addEventListener("abort", () => console.log("the registration is expiring"));
   * await clerk.put("services/web/1", "10.0.0.7:8080", { lease });
   * // At shutdown:
   * await lease.release();
   * ```
   */
  lease(options?: LeaseOptions): Promise<Lease>;
  /**
   * Acquires a distributed lock, and holds it until it is released or the holder dies. Waiters are served in FIFO
   * order, also within one process. The lock is not reentrant: a holder that requests it again waits for itself.
   *
   * A paused holder may not know that it has lost the lock. The protected resource should therefore remember the
   * highest fencing `token` that it has seen, and reject lower ones.
   *
   * @example
   * ```ts
   * const lock = await clerk.lock("migration", { timeoutMs: 30_000 });
   * try {
   *   console.log("migrating with fencing token", lock.token);
   * } finally {
   *   await lock.release();
   * }
   * ```
   */
  lock(name: string, options?: LockOptions): Promise<Lock>;
  /**
   * Acquires a lock as {@link Clerk.lock} does, runs `work`, and releases the lock, also if `work` throws. Returns what
   * `work` returns. `work` receives a `signal`, and should stop when it aborts. That happens if the lock may be lost,
   * or if `options.signal` aborts.
   *
   * @example
   * ```ts
   * await clerk.withLock("nightly", { timeoutMs: 30_000 }, async ({ token, signal }) => {
   *   await clerk.put("reports/latest", `written with token ${token}`, { signal });
   * });
   * ```
   */
  withLock<T>(name: string, work: (lock: HeldLock) => T | Promise<T>): Promise<T>;
  /** Runs `work` under a lock, with options for the wait and for the lock's TTL. */
  withLock<T>(name: string, options: LockOptions | undefined, work: (lock: HeldLock) => T | Promise<T>): Promise<T>;
  /**
   * Acquires the lock if it is free, and otherwise returns `null` without waiting. `value` is published to observers,
   * as in {@link Clerk.elect}.
   *
   * @example
   * ```ts
   * const lock = await clerk.tryLock("cleanup");
   * if (lock === null) console.log("another process is cleaning up");
   * else await clerk.deleteRange("tmp/").finally(() => lock.release());
   * ```
   */
  tryLock(name: string, options?: LockOptions & { readonly value?: string }): Promise<Lock | null>;
  /**
   * Acquires one of the `permits` permits of a counting semaphore. All clients must pass the same `permits`. Each
   * holder has a distinct token, but a higher token does not invalidate the other holders.
   *
   * @example
   * ```ts
   * const permit = await clerk.semaphore("uploads", 3);
   * try {
   *   console.log("at most three uploads run at a time");
   * } finally {
   *   await permit.release();
   * }
   * ```
   */
  semaphore(name: string, permits: number, options?: LockOptions): Promise<Lock>;
  /**
   * Campaigns in a leader election, and resolves when this process is the leader. It leads until the lock is released
   * or lost. This is the same lock as {@link Clerk.lock}, except that the holder publishes `value`, such as its
   * address, to {@link Clerk.observe}.
   *
   * @example
   * ```ts
   * const leadership = await clerk.elect("scheduler", "10.0.0.7:8080");
   * leadership.signal.addEventListener("abort", () => console.log("leadership lost"));
   * ```
   */
  elect(name: string, value?: string, options?: LockOptions): Promise<Lock>;
  /**
   * Yields the current leader of an election or holder of a lock, and then each new one. Yields `null` if there is
   * none. Closing the clerk ends the loop without an error.
   *
   * @example
   * ```ts
   * for await (const leader of clerk.observe("scheduler")) {
   *   console.log(leader === null ? "no leader" : `the leader is ${leader.value}`);
   * }
   * ```
   */
  observe(name: string, options?: { readonly signal?: AbortSignal }): AsyncIterable<Holder | null>;
  /**
   * Runs `job` once per period, in one of the processes that call this with the same name. `schedule` is a cron
   * expression with a time zone, or the length of a period in milliseconds. If a process dies during a run, another one
   * repeats the run with a higher token. Missed periods run one after another, unless `skipMissed` is set. The
   * processes compare their wall clocks. If these disagree, the job runs by the time that most of them show, and the
   * wrong clock is reported to `onError`.
   *
   * @example
   * ```ts
   * const nightly = { cron: "0 3 * * *", timeZone: "Europe/Berlin" };
   * const job = clerk.every("report", nightly, ({ dueMs }) => clerk.put(`reports/${dueMs}`, "done"), {
   *   onError: (error) => console.error(error),
   * });
   * // At shutdown:
   * await job.close();
   * ```
   */
  every(name: string, schedule: number | CronSchedule, job: (run: JobRun) => unknown, options?: EveryOptions): Job;
  /**
   * Closes the clerk. It rejects further calls, releases its locks and leases, ends its watch loops quietly, and waits
   * for the other calls in flight. It then ends its session on the servers, unless it shares the session with other
   * clerks.
   *
   * If the function of a `withLock` or a job is running, its signal aborts, and its lock is released once it has
   * stopped. That wait lasts at most a second, or half of `timeoutMs` if that is less. If the function runs for longer,
   * its lock is left to expire, so that it has one more TTL before the next holder begins.
   *
   * If `timeoutMs` or `signal` ends the wait for the other calls, those fail with `STOPPED`, and the clerk sends
   * nothing more.
   *
   * @example
   * ```ts
   * await clerk.close({ timeoutMs: 5000 });
   * ```
   */
  close(options?: CallOptions): Promise<void>;
  /**
   * Calls {@link Clerk.close}, but waits at most one second. The servers eventually evict a session that was not ended.
   *
   * @example
   * ```ts
   * {
   *   await using scoped = clerk;
   *   await scoped.put("config/color", "blue");
   * } // The clerk is closed here.
   * ```
   */
  [Symbol.asyncDispose](): Promise<void>;
}
