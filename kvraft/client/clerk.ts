// The Clerk, the client of the key/value store. contract.ts documents its methods.
//
// Each method validates its arguments, encodes a command or query (commands.ts), and decodes the result. The service
// `Client` does the batching, retries, sessions and leader discovery. Ranges, transactions, leases, locks, watches and
// jobs have their own files. A program's calls arrive through facade.ts, which traces them and checks their options.
//
// Invariant: a call takes its place in the order of its key before its first await. So a program can overlap calls and
// still rely on their order.
//
// To trace an Append, read `append` and `#write`. To trace a Get, read `get` and `#read`: a Get is encoded as a bare
// string, its key, while every other query is a tuple. (A Get with `onRevision` is sent as an `entry` query instead.)
// For both, read service/client/client.ts next.

import {
  checkOptions,
  forkRandom,
  ignoreExpected,
  Internal,
  InvalidArgumentError,
  isCount,
  mustBe,
  rejectAtCaller,
} from "../../runtime/index.js";
import type { CallOptions, Runtime } from "../../runtime/index.js";
import { Client, DISPOSE_TIMEOUT_MS } from "../../service/internal.js";
import type { BatcherPool, ClientOptions, Reads } from "../../service/internal.js";
import { VERSION_GATE } from "../command-versions.js";
import { JOBS, LOCKS, OpKind, PutAt, QueryKind, ReadResultAt } from "../commands.js";
import type { ReadResult, ResultOf, Value } from "../commands.js";
import { entryOfResult, type Changes, type Entry } from "../entry.js";
import { checkCount, checkFlag, checkKey, checkValue, Known } from "./arguments.js";
import { incrementWithinBounds } from "./bounded-increment.js";
import { sizeOf } from "./request-size.js";
import { spanOfBounds, type ReadBounds } from "./ranges/bounds.js";
import { countSpan } from "./ranges/count.js";
import type {
  DeleteBounds,
  IncrementOptions,
  KvCallOptions,
  ListOptions,
  PutOptions,
  TransactionOptions,
} from "./call-options.js";
import { accepted, requestOptionsOf, query, readOptionsOf, submit, textOf, type StoreClient } from "./calls.js";
import { ClientStreams } from "./watches/client-streams.js";
import { compare, type Comparison, type TxnOp, type TxnResult } from "./transactions/compare.js";
import { SharedContention } from "./transactions/shared-contention.js";
import type { Clerk } from "./contract.js";
import { exactSource, follow, type Followed, type FollowOptions } from "./watches/follow.js";
import { revisionIn, type KeyWrite } from "./forwarding/key-state.js";
import { ReadForwarder } from "./forwarding/read-forwarding.js";
import { deleteRange } from "./ranges/delete-range.js";
import { newLeaseId, randomName } from "./ids.js";
import { JobRunner, type EveryOptions, type Job, type JobRun } from "./jobs/every.js";
import { checkTtl, openLease, type Lease, type LeaseOptions, type LeaseStore } from "./leases/lease.js";
import {
  LockQueue,
  runLocked,
  type HeldLock,
  type LockStore,
  type Lock,
  type LockOptions,
  type Waiter,
} from "./locks/lock.js";
import { lockStoreOf } from "./lock-store.js";
import { observe, type Holder } from "./locks/observe.js";
import { list } from "./ranges/ranges.js";
import { RenewedLeases } from "./leases/renewed-leases.js";
import { scan } from "./ranges/scan.js";
import type { Transaction, TransactionContext } from "./transactions/interfaces.js";
import { runTransaction } from "./transactions/transaction.js";
import type { ContentionStore } from "./transactions/wait-queues.js";
import { fromJson, toJson } from "./json.js";
import { lifetimeOf, copyIfBytes, putOf } from "./values.js";
import { Watches, type WatchOptions } from "./watches/watch.js";

/** In a query, this stands for the store's latest revision. */
const LATEST_REVISION = 0;

/**
 * The Clerk's operations, without tracing and interceptors. Programs never hold this object, so its methods beyond
 * `Clerk` are internal to the package. A private method's parameter `name` is the public method to name in errors.
 */
export class PlainClerk implements Clerk {
  readonly client: StoreClient;
  readonly runtime: Runtime;
  /** Returns this Clerk as seen through its facade. Locks and jobs call it that way, so that their calls are traced. */
  readonly #tracedClerk: () => Clerk;
  /** The leases that this clerk renews, including one for each lock that it holds or waits for. */
  readonly #leases: RenewedLeases;
  readonly #watches: Watches;
  #cachedLockStore: (LockStore & LeaseStore) | undefined;
  /** The state that this clerk's transactions share. The first transaction creates it. */
  #transactionContext: TransactionContext | undefined;
  /**
   * Returns the id for the lease that implements a key's TTL. It is never local, because the key outlives the clerk.
   */
  readonly #newTtlLeaseId = (): number => newLeaseId(this.runtime);

  /** `batchers` and `streams` are shared with other clerks. If they are omitted, the clerk creates its own. */
  constructor(options: ClientOptions, tracedClerk: () => Clerk, batchers?: BatcherPool, streams?: ClientStreams) {
    this.client = new Client(
      {
        ...options,
        sizeOf,
        // Holds back the requests that the cluster version does not allow yet.
        gate: VERSION_GATE,
        // Options with `Internal` symbols as keys are not public. A server may decline a large query in a batch,
        // and the client then resends it alone. This option makes later writes of the key keep waiting for it.
        [Internal.keepsOrder]: true,
        // Answers a read that waits behind this clerk's writes of its key from the results of those writes.
        [Internal.forwardReads]: (control) => new ReadForwarder(control, options.runtime),
      },
      batchers,
    );
    this.runtime = { ...options.runtime, random: forkRandom(options.runtime.random, "clerk") };
    this.#tracedClerk = tracedClerk;
    this.#leases = new RenewedLeases(options.runtime);
    // The cast is needed because the client's type lists only the store's queries, and not those of watch streams.
    this.#watches = new Watches(
      this.client,
      streams ?? new ClientStreams(this.client as never, this.runtime),
      this.runtime,
    );
  }

  async get(key: string, options?: KvCallOptions): Promise<string> {
    const item = await this.#read("get", key, options, "value");
    return item === null ? "" : textOf("get", key, item[ReadResultAt.value]);
  }

  async put(key: string, value: Value, options?: PutOptions): Promise<void> {
    await this.#put("put", key, value, options);
  }

  async append(key: string, value: string, options?: KvCallOptions): Promise<void> {
    checkKey(value, "value");
    await this.#write("append", [OpKind.append, key, value], options);
  }

  #read(name: string, key: string, options: KvCallOptions | undefined, reads: Reads): Promise<ReadResult> {
    checkKey(key);
    if (options?.onRevision === undefined) return query(this.client, key, readOptionsOf(name, options, key, reads));
    return this.#entry(name, key, options, reads).then((entry) => entry && [entry.value, entry.version]);
  }

  async #write<const Op extends KeyWrite>(name: string, op: Op, options?: KvCallOptions): Promise<ResultOf<Op>> {
    const [, key] = op;
    checkKey(key);
    const result = accepted<ResultOf<Op>>(
      name,
      key,
      await submit(this.client, op, requestOptionsOf(name, options, key)),
    );
    options?.onRevision?.(revisionIn(result));
    return result;
  }

  #put(name: string, key: string, value: Value, options: PutOptions | undefined): Promise<unknown> {
    checkValue(value);
    const op = putOf(key, value, options, this.#newTtlLeaseId);
    const ttlMs = op[PutAt.ttlMs];
    if (ttlMs === undefined) return this.#write(name, op, options);

    // `putFor` needs the id of the lease that implements the TTL, which `putOf` has chosen.
    return this.#write(name, [OpKind.putFor, key, op[PutAt.value], op[PutAt.lease] as number, ttlMs], options);
  }

  async getJSON<T>(key: string, options?: KvCallOptions): Promise<T | null> {
    const item = await this.#read("getJSON", key, options, "value");
    return item && (fromJson("getJSON", key, item[ReadResultAt.value]) as T);
  }

  async putJSON(key: string, value: unknown, options?: PutOptions): Promise<void> {
    await this.#put("putJSON", key, toJson("putJSON", value), options);
  }

  async increment(key: string, by = 1, options: IncrementOptions = {}): Promise<number> {
    const name = "increment";
    if (!Number.isSafeInteger(by)) throw mustBe("the amount of increment", "a safe integer", by);
    // These are the command's last fields: `[lease, ttlMs]`, or none without a TTL.
    const lifetime = lifetimeOf(name, { ttlMs: options.ttlMs }, this.#newTtlLeaseId);
    const hasBounds = options.atLeast !== undefined || options.atMost !== undefined;
    if (hasBounds) return await incrementWithinBounds(this.client, key, by, lifetime, options);

    const [, sum] = await this.#write(name, [OpKind.increment, key, by, ...lifetime], options);
    return sum;
  }

  async touch(key: string, ttlMs: number, options?: KvCallOptions): Promise<boolean> {
    checkTtl(ttlMs);
    const result = await this.#write("touch", [OpKind.touch, key, this.#newTtlLeaseId(), ttlMs], options);
    // The result is the revision, negated if the key does not exist.
    return result > 0;
  }

  async read(key: string, options?: KvCallOptions): Promise<{ value: string; version: number } | null> {
    const item = await this.#read("read", key, options, "version");
    return item && { value: textOf("read", key, item[ReadResultAt.value]), version: item[ReadResultAt.version] };
  }

  async putIf(
    key: string,
    value: Value,
    version: number,
    options?: PutOptions,
  ): Promise<{ ok: boolean; version: number }> {
    if (!isCount(version)) {
      const message = `the version of putIf must be a non-negative integer (0 for an absent key), not ${String(version)}`;
      throw new InvalidArgumentError(message);
    }
    checkValue(value);

    const lifetime = lifetimeOf("putIf", options ?? {}, this.#newTtlLeaseId);
    const copy = copyIfBytes(value);
    const [, result] = await this.#write("putIf", [OpKind.putIf, key, copy, version, ...lifetime], options);
    // The result is the new version, or after a mismatch the negated stored version.
    return { ok: result > 0, version: Math.abs(result) };
  }

  async delete(key: string, options?: KvCallOptions): Promise<boolean> {
    const result = await this.#write("delete", [OpKind.delete, key], options);
    // The result is the revision, negated if the key did not exist.
    return result > 0;
  }

  async entry(key: string, options?: KvCallOptions): Promise<Entry | null> {
    return await this.#entry("entry", key, options);
  }

  async #entry(name: string, key: string, options: KvCallOptions | undefined, reads?: Reads): Promise<Entry | null> {
    checkKey(key);
    const result = await query(
      this.client,
      [QueryKind.entry, key, LATEST_REVISION],
      readOptionsOf(name, options, key, reads),
    );
    const [revision] = result;
    options?.onRevision?.(revision);
    return entryOfResult(result);
  }

  async list(
    prefix: string,
    options: ListOptions = {},
  ): Promise<{ entries: Entry[]; revision: number; more: boolean }> {
    return await list(this.client, this.runtime.clock, prefix, options);
  }

  scan(prefix: string, options: ListOptions = {}): AsyncIterable<Entry> {
    return scan(this.client, prefix, options);
  }

  async deleteRange(prefix: string, options: KvCallOptions & DeleteBounds = {}): Promise<number> {
    return await deleteRange(this.client, this.runtime, prefix, options);
  }

  async transaction<T>(body: (tx: Transaction) => T | Promise<T>, options: TransactionOptions = {}): Promise<T> {
    if (typeof body !== "function") throw mustBe("the body of a transaction", "a function", body);
    this.#transactionContext ??= this.#makeTransactionContext();
    return await runTransaction(this.#transactionContext, "transaction", body, options);
  }

  #makeTransactionContext(): TransactionContext {
    // Transactions that keep conflicting take turns by means of ordinary locks. They need to acquire such a lock, and
    // to list its waiters.
    const contentionStore: ContentionStore = {
      runtime: this.runtime,
      lock: (name, value, options) => {
        // If the waiter's lease is lost, the result is null. A program's `lock` would join the queue again instead.
        return this.#lockQueue(LOCKS, name).acquire(value, options, /* wait: */ "untilLeaseIsLost");
      },
      listValues: async (prefix, limit, options) => {
        const { entries } = await this.#tracedClerk().list(prefix, { ...options, limit });
        return entries.map(({ value }) => value);
      },
    };
    return {
      client: this.client,
      newLease: this.#newTtlLeaseId,
      contention: new SharedContention(contentionStore),
    };
  }

  async compare(
    comparisons: readonly Comparison[],
    then: readonly TxnOp[],
    otherwise: readonly TxnOp[] = [],
    options: KvCallOptions = {},
  ): Promise<TxnResult> {
    return await compare(this.client, this.runtime, comparisons, then, otherwise, options);
  }

  async lease(options: LeaseOptions = {}): Promise<Lease> {
    return await openLease(this.#lockStore, options);
  }

  async lock(name: string, options?: LockOptions): Promise<Lock> {
    return await this.#acquire(name, "", options ?? {});
  }

  async withLock<T>(name: string, ...rest: unknown[]): Promise<T> {
    // The overloads are `withLock(name, work)` and `withLock(name, options, work)`.
    const omitsOptions = typeof rest[0] === "function";
    const args = omitsOptions ? [undefined, ...rest] : rest;
    const [options = {}, work, ...surplus] = args;
    if (typeof work !== "function" || surplus.some((argument) => argument !== undefined)) {
      throw new InvalidArgumentError("withLock takes a function as its last argument: withLock(name, [options], work)");
    }
    checkOptions("withLock", options, Known.lock);

    const lock = await this.#acquire(name, "", options as LockOptions).catch(rejectAtCaller);
    return await runLocked(lock, (options as LockOptions).signal, work as (lock: HeldLock) => T);
  }

  async tryLock(name: string, givenOptions?: LockOptions & { value?: string }): Promise<Lock | null> {
    const { value = "", ...options } = givenOptions ?? {};
    return this.#lockQueue(LOCKS, name).acquire(value, options, /* wait: */ "never");
  }

  async semaphore(name: string, permits: number, options: LockOptions = {}): Promise<Lock> {
    if (!isCount(permits) || permits === 0) {
      throw new InvalidArgumentError(`permits must be a positive integer, not ${String(permits)}`);
    }
    return (await this.#lockQueue(LOCKS, name, permits).acquire("", options, "untilHeld")) as Lock;
  }

  async elect(name: string, value = "", options: LockOptions = {}): Promise<Lock> {
    return await this.#acquire(name, value, options);
  }

  /** Waits until the lock is held. The result is the caller's entry in the wait queue, which implements `Lock`. */
  #acquire(name: string, value: string, options: LockOptions): Promise<Waiter> {
    return this.#lockQueue(LOCKS, name).acquire(value, options, "untilHeld") as Promise<Waiter>;
  }

  observe(name: string, givenOptions?: { readonly signal?: AbortSignal }): AsyncIterable<Holder | null> {
    checkKey(name, "name");
    const { signal } = givenOptions ?? {};
    return observe(this.#lockStore, `${LOCKS}${name}/`, signal ? { signal } : {}, this.#watches.isClosed);
  }

  every(name: string, periodMs: number, job: (run: JobRun) => unknown, options: EveryOptions = {}): Job {
    const queue = this.#lockQueue(JOBS, name);
    const runtime = this.runtime;
    const jobContext = {
      runtime,
      clerk: this.#tracedClerk(),
      closed: this.#leases.closed,
      queue,
      name,
      prefix: `${JOBS}${name}/`,
      id: randomName(runtime.random),
    };
    return new JobRunner(jobContext, periodMs, job, options);
  }

  /** Returns the wait queue of a lock, semaphore or job. `root` is the prefix of all locks, or that of all jobs. */
  #lockQueue(root: string, name: string, permits?: number): LockQueue {
    checkKey(name, "name");
    return new LockQueue(this.#lockStore, `${root}${name}/`, permits);
  }

  /** The few operations of this clerk that locks, leases, `observe` and `follow` need. */
  get #lockStore(): LockStore & LeaseStore {
    return (this.#cachedLockStore ??= lockStoreOf({
      client: this.client,
      runtime: this.runtime,
      clerk: this.#tracedClerk(),
      leases: this.#leases,
      watches: this.#watches,
    }));
  }

  watch(prefix: string, options: WatchOptions = {}): AsyncIterable<Changes> {
    checkKey(prefix);
    checkCount("from", options.from ?? 0);
    checkFlag("exact", options.exact ?? false);
    checkFlag("progress", options.progress ?? false);
    return this.#watches.watch(prefix, options);
  }

  follow(prefix: string, givenOptions?: FollowOptions): AsyncIterable<Followed> {
    checkKey(prefix);
    const { coalesce, exact, signal } = givenOptions ?? {};
    checkFlag("coalesce", coalesce ?? false);
    checkFlag("exact", exact ?? false);

    // `follow` lists and watches through `source`, which covers either the one key or all keys with the prefix.
    const source = exact === true ? exactSource(this.#tracedClerk()) : this.#lockStore;
    return follow(source, prefix, { coalesce, signal }, this.#watches.isClosed);
  }

  async close(options?: CallOptions): Promise<void> {
    this.closeLeasesAndWatches(options);
    await this.client.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.closeLeasesAndWatches({ timeoutMs: DISPOSE_TIMEOUT_MS });
    return this.client[Symbol.asyncDispose]();
  }

  // The remaining public methods are not part of `Clerk`.

  /** The first step of closing. The client stays open for the keep-alives and releases of locks that are in use. */
  closeLeasesAndWatches(options: CallOptions = {}): void {
    const draining = this.#leases.close(options);
    // `track` makes the client's own `close` wait until those locks have been released.
    if (draining !== undefined) this.client.track(() => draining).catch(ignoreExpected);
    this.#watches.close();
  }

  /**
   * Called after the store was restored from a backup, which may lack this clerk's locks and leases. Aborts all of
   * them, or with `isLost` only those whose keys it selects.
   */
  onRestored(isLost?: (key: string) => boolean): void {
    this.#leases.loseAll(isLost);
  }

  /**
   * Called if the store runs in this process, and no other can open it. The clerk's locks and leases then last while
   * the store `isWorking`, and end with it (ids.ts). Returns the test for the leases that the store must not expire.
   */
  useLocalLeases(isWorking: () => boolean): (id: number | bigint) => boolean {
    this.#leases.areKeptByStore = isWorking;
    return (id) => typeof id === "number" && this.#leases.isRenewing(id);
  }

  /** Counts a range on the server. */
  async countKeys(prefix: string, options: CallOptions & ReadBounds): Promise<number> {
    const span = spanOfBounds(prefix, options);
    return await countSpan(this.client, this.runtime.clock, span, options);
  }

  /**
   * Like `entry`, for a caller that needs only the value. While this clerk has writes of the key in flight, the read
   * can be answered from their results, as a `get` can. The entry's other fields are then not reliable.
   */
  readValue(key: string, options: CallOptions): Promise<Pick<Entry, "key" | "value"> | null> {
    return this.#entry("entry", key, options, "value");
  }
}
