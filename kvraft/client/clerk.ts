// The implementation of `Clerk` (contract.ts).
//
// It validates arguments, encodes each call as a command or query (commands.ts), and decodes the result. The service `Client`
// does the batching, retries, sessions and leader discovery. Transactions, leases, locks, watches and jobs have their own files,
// and reach the store through the small interfaces that this class builds for them.

import { forkRandom, InvalidArgumentError, isCount, KvraftError, randomBytes } from "../../runtime/index.js";
import { mustBe, within } from "../../runtime/index.js";
import type { CallOptions, Random, Runtime } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import {
  Client,
  type ClientOptions,
  type BatcherPool,
  type ServiceCallOptions,
  type Span,
} from "../../service/internal.js";
import { checkBytes, checkCount, checkKey, checkOptions, checkValue, sizeOf } from "./arguments.js";
import { ClientStream } from "./client-stream.js";
import {
  isWriteOp,
  JOBS,
  LOCKS,
  OpKind,
  QueryKind,
  VERSION_GATE,
  type QueryResult,
  type Compacted,
  type EntryResult,
  type ListResult,
} from "../commands.js";
import type { Query, ReadResult, Refusal, TransactionResult, Value, WriteOp, WriteResult } from "../commands.js";
import { Contender, Contention, isContentionKey } from "./contention.js";
import type { Clerk, KvCallOptions, ListOptions, PutOptions } from "./contract.js";
import { entryOf, type Changes, type Entry } from "../entry.js";
import { CompactedError, errorOfRefusal, NotTextError } from "../errors.js";
import { JobRunner, type EveryOptions, type Job, type JobRun } from "./every.js";
import { checkTtl, openLease, type LeaseKeepAlive, type Lease, type LeaseOptions, type LeaseStore } from "./lease.js";
import { LockQueue, type LockStore, type Lock, type LockOptions } from "./lock.js";
import { observe, type Holder } from "./observe.js";
import { KV_SERVICE } from "../server/server.js";
import { conditionOf, operationOf, ownOf, putOf, resultOf, spanOf, transact } from "./transaction.js";
import type { Comparison, TxnResult, TxnOp, TransactionHost, Transaction } from "./transaction.js";
import { TransactionOrder } from "./transaction-order.js";
import { Watches, type WatchOptions } from "./watch.js";

/** The random bytes in a lease id, which must fit into the 53 bits of a safe integer. */
const LEASE_BYTES = 7;

/** The options of a `Clerk`, the client of the key/value store. */
export type ClerkOptions = Pick<ClientOptions, "runtime" | "maxBytes" | "onWaiting">;

export class KVClerk implements Clerk {
  readonly #client: Client<WriteOp, WriteResult, Query, QueryResult>;
  readonly #runtime: Runtime;
  /** The leases that this clerk renews, including one for each lock that it holds or waits for. */
  readonly #leases = new Set<LeaseKeepAlive>();
  readonly #watches: Watches;
  #cachedStore: (LockStore & LeaseStore) | undefined;
  #contention: Contention | undefined;

  /** `batchers` and `stream` are shared with other clerks. If they are omitted, the clerk creates its own. */
  constructor(options: ClientOptions, batchers?: BatcherPool, stream?: ClientStream) {
    this.#client = new Client({ ...options, sizeOf, gate: VERSION_GATE }, batchers);
    this.#runtime = { ...options.runtime, random: forkRandom(options.runtime.random, "clerk") };
    this.#watches = new Watches(this.#client, stream ?? new ClientStream(this.#client as never, this.#runtime));
  }

  async get(key: string, options?: KvCallOptions): Promise<string> {
    const item = await this.#read("get", key, options);
    return item === null ? "" : textOf("get", key, item[0]);
  }

  async put(key: string, value: Value, options?: PutOptions): Promise<void> {
    const { ttlMs, lease } = options ?? {};
    if (ttlMs === undefined) return void (await this.#write("put", putOf(key, value, lease), options));
    checkTtl(ttlMs);
    if (lease !== undefined)
      throw new InvalidArgumentError("put takes either ttlMs or a lease, not both; a lease has its own TTL");
    await this.#write("put", [OpKind.putFor, key, ownOf(value), this.#newLease(), ttlMs], options);
  }

  async append(key: string, value: string, options?: KvCallOptions): Promise<void> {
    await this.#write("append", [OpKind.append, key, value], options);
  }

  async read(key: string, options?: KvCallOptions): Promise<{ value: string; version: number } | null> {
    const item = await this.#read("read", key, options);
    return item && { value: textOf("read", key, item[0]), version: item[1] };
  }

  async putIf(
    key: string,
    value: Value,
    version: number,
    options?: KvCallOptions,
  ): Promise<{ ok: boolean; version: number }> {
    if (!isCount(version)) {
      const message = `the version of putIf must be a non-negative integer (0 for an absent key), not ${String(version)}`;
      throw new InvalidArgumentError(message);
    }
    const [, result] = await this.#write("putIf", [OpKind.putIf, key, ownOf(value), version], options);
    return { ok: result > 0, version: Math.abs(result) };
  }

  async delete(key: string, options?: KvCallOptions): Promise<boolean> {
    const [, result] = await this.#write("delete", [OpKind.delete, key], options);
    return result > 0;
  }

  entry(key: string, options?: KvCallOptions): Promise<Entry | null> {
    return this.#entry("entry", key, options);
  }

  async #entry(name: string, key: string, options?: KvCallOptions): Promise<Entry | null> {
    checkKey(key);
    const result = await this.#client.query([QueryKind.entry, key, 0], callOf(name, options, key));
    const [revision, row] = result as EntryResult;
    options?.onRevision?.(revision);
    return entryOf(row);
  }

  async list(
    prefix: string,
    options: ListOptions = {},
  ): Promise<{ entries: Entry[]; revision: number; more: boolean }> {
    checkOptions("list", options);
    const { limit = 0, after, before = "", keysOnly = false, at = 0, ...callOptions } = options;
    for (const text of [prefix, after ?? "", before]) checkKey(text);
    for (const [name, count] of Object.entries({ limit, at })) checkCount(name, count);
    if (typeof keysOnly !== "boolean") throw new InvalidArgumentError("keysOnly must be true or false");
    // A key followed by "\0" is the smallest string greater than that key.
    const from = after === undefined ? "" : `${after}\0`;
    const query: Query = [QueryKind.list, prefix, from, before, limit, keysOnly, at];
    const result = (await this.#client.query(query, callOf("list", callOptions))) as ListResult | Compacted;
    if (result.length === 1) throw new CompactedError("list", at, result[0]);
    const [revision, rows, more] = result;
    if (revision < at)
      throw new InvalidArgumentError(`list cannot read at ${at}: the store is at revision ${revision}`);
    // In the query 0 means the latest revision, but the caller means revision 0: the empty store.
    if (options.at === 0) return { entries: [], revision: 0, more: false };
    return { entries: rows.map((row) => entryOf(row)), revision, more };
  }

  async deleteRange(prefix: string, options: KvCallOptions & { from?: string; before?: string } = {}): Promise<number> {
    checkOptions("deleteRange", options);
    const { from = "", before = "", ...callOptions } = options;
    for (const text of [from, before]) checkKey(text);
    const [, count] = await this.#write("deleteRange", [OpKind.deleteRange, prefix, from, before], callOptions);
    return count;
  }

  transaction<T>(body: (tx: Transaction) => T | Promise<T>, options: KvCallOptions = {}): Promise<T> {
    if (typeof body !== "function") return Promise.reject(mustBe("the body of a transaction", "a function", body));
    const { clock } = this.#runtime;
    const contention = (this.#contention ??= new Contention({
      runtime: this.#runtime,
      lock: (lockName, passed) => this.lock(lockName, passed),
      count: async (prefix, limit, callOptions) =>
        (await this.list(prefix, { ...callOptions, limit, keysOnly: true })).entries.length,
    }));
    const name = "transaction";
    const attempts = async (callOptions: CallOptions): Promise<T> => {
      const order = new TransactionOrder(clock, (onBlocking) => this.#client.claim(onBlocking));
      const contender = new Contender(contention, order);
      const trackedCall = (key?: string, span?: Span): ServiceCallOptions =>
        ({ name, key, span, claim: order.claim, isTracked: true, signal: callOptions.signal }) as ServiceCallOptions;
      const host: TransactionHost = {
        read: (key, at) =>
          this.#client.query([QueryKind.entry, key, at], trackedCall(key)) as ReturnType<TransactionHost["read"]>,
        checkKey,
        checkValue,
        textOf,
        commit: async (conditions, ops) => {
          const op: WriteOp = [OpKind.transaction, conditions, ops, []];
          checkBytes(op);
          if (!contender.mayCommit(conditions, ops)) return false;
          // The commit is ordered among the clerk's calls by its written keys only, so that transactions which read a common key
          // do not wait for each other.
          const sent = this.#client.submit(op, trackedCall(undefined, spanOf([], ops)));
          contender.onCommitSent();
          const result = (await sent) as TransactionResult | Refusal;
          if (typeof result[0] === "number") throw errorOfRefusal(name, onlyKeyOf(ops), result);
          if (result[0]) options.onRevision?.(result[1]);
          return result[0];
        },
        onReadOnly: (revision) => options.onRevision?.(revision),
        beforeRetry: () => contender.beforeRetry(callOptions),
        order,
        signal: callOptions.signal,
      };
      try {
        return await transact(body, host);
      } finally {
        contender.end();
        order.end();
      }
    };
    return this.#client.track(() => within(clock, name, options, attempts));
  }

  async compare(
    comparisons: readonly Comparison[],
    then: readonly TxnOp[],
    otherwise: readonly TxnOp[] = [],
    options: CallOptions = {},
  ): Promise<TxnResult> {
    const name = "compare";
    const areLists = [comparisons, then, otherwise].every((list) => Array.isArray(list) && list.every(Array.isArray));
    const op: WriteOp | null = areLists
      ? [OpKind.transaction, comparisons.map(conditionOf), then.map(operationOf), otherwise.map(operationOf)]
      : null;
    if (op === null || !isWriteOp(op)) {
      throw new InvalidArgumentError(
        'compare takes lists like [["key", "version", "=", 1]] and [["put", "key", "value"], ["delete", "key"]], of up to ' +
          "1024 elements",
      );
    }
    checkBytes(op);
    const [, conditions, thenOps, otherwiseOps] = op as WriteOp & { 0: typeof OpKind.transaction };
    const span = spanOf(conditions, [...thenOps, ...otherwiseOps]);
    const result = (await this.#client.submit(op, callOf(name, options, undefined, span))) as
      | TransactionResult
      | Refusal;
    if (typeof result[0] === "number") throw errorOfRefusal(name, onlyKeyOf([...then, ...otherwise]), result);
    const [ok, revision, results] = result;
    return { ok, revision, results: results.map(resultOf) };
  }

  lease(options: LeaseOptions = {}): Promise<Lease> {
    return openLease(this.#store, options);
  }

  lock(name: string, options: LockOptions = {}): Promise<Lock> {
    return this.elect(name, "", options);
  }

  async tryLock(name: string, { value = "", ...options }: LockOptions & { value?: string } = {}): Promise<Lock | null> {
    return this.#queue(LOCKS, name).acquire(value, options, false);
  }

  async semaphore(name: string, permits: number, options: LockOptions = {}): Promise<Lock> {
    if (!isCount(permits) || permits === 0) {
      throw new InvalidArgumentError(`permits must be a positive integer, not ${String(permits)}`);
    }
    return (await this.#queue(LOCKS, name, permits).acquire("", options, true)) as Lock;
  }

  async elect(name: string, value = "", options: LockOptions = {}): Promise<Lock> {
    return (await this.#queue(LOCKS, name).acquire(value, options, true)) as Lock;
  }

  observe(name: string, options: { readonly signal?: AbortSignal } = {}): AsyncIterable<Holder | null> {
    checkKey(name, "name");
    return observe(this.#store, `${LOCKS}${name}/`, options);
  }

  every(name: string, periodMs: number, job: (run: JobRun) => unknown, options: EveryOptions = {}): Job {
    const queue = this.#queue(JOBS, name);
    const runtime = this.#runtime;
    const store = { runtime, clerk: this, queue, name, prefix: `${JOBS}${name}/`, id: randomName(runtime.random) };
    return new JobRunner(store, periodMs, job, options);
  }

  #queue(folder: string, name: string, permits?: number): LockQueue {
    checkKey(name, "name");
    return new LockQueue(this.#store, `${folder}${name}/`, permits);
  }

  get #store(): LockStore & LeaseStore {
    return (this.#cachedStore ??= {
      clock: this.#runtime.clock,
      leases: this.#leases,
      newLease: () => this.#newLease(),
      grant: async (lease, ttlMs, callOptions) => {
        const result = await this.#client.submit([OpKind.grant, lease, ttlMs], callOf("lease", callOptions));
        if (typeof result !== "number") throw errorOfRefusal("lease", undefined, result as Refusal);
      },
      revoke: (lease, callOptions) => this.#client.submit([OpKind.revoke, lease], callOf("lease", callOptions)),
      join: async (queue, key, value, lease, ttlMs, callOptions) => {
        const [created, ahead] = await this.#write(
          "lock",
          [OpKind.putFor, key, value, lease, ttlMs, queue],
          callOptions,
        );
        return { created, ahead };
      },
      renew: (lease, callOptions) =>
        this.#client.query([QueryKind.renewLease, lease], {
          ...callOf("lease", callOptions),
          isUrgent: true,
        }) as Promise<number>,
      delete: (key, callOptions) => this.delete(key, callOptions),
      entries: (prefix, callOptions) => this.#all(prefix, callOptions),
      watch: (watched, passed) => this.watch(watched, passed),
      awaitPermit: (...args) => this.#watches.awaitPermit(...args),
      list: (prefix, passed) => this.list(prefix, passed),
      unique: () => randomName(this.#runtime.random),
    });
  }

  /** Reads all pages of a list at one revision. */
  async #all(prefix: string, options: ListOptions): Promise<{ entries: Entry[]; revision: number }> {
    for (;;) {
      try {
        const { entries, revision, ...first } = await this.list(prefix, options);
        for (let { more } = first; more;) {
          const page = await this.list(prefix, { ...options, at: revision, after: (entries.at(-1) as Entry).key });
          entries.push(...page.entries);
          ({ more } = page);
        }
        return { entries, revision };
      } catch (error) {
        // The first page's revision has been compacted, so start over.
        if (!(error instanceof KvraftError && error.code === "COMPACTED")) throw error;
      }
    }
  }

  /** Generates an unguessable lease id, because any client that knows the id can revoke the lease and delete its keys. */
  #newLease(): number {
    const bytes = randomBytes(this.#runtime, LEASE_BYTES);
    let number = (bytes[0] as number) % 16;
    for (let i = 1; i < LEASE_BYTES; i++) number = number * 256 + (bytes[i] as number);
    return number + 1;
  }

  watch(prefix: string, options: WatchOptions = {}): AsyncIterable<Changes> {
    checkKey(prefix);
    checkCount("from", options.from ?? 0);
    return this.#watches.watch(prefix, options);
  }

  close(options?: CallOptions): Promise<void> {
    this.#closeLeasesAndWatches();
    return this.#client.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closeLeasesAndWatches();
    return this.#client[Symbol.asyncDispose]();
  }

  #closeLeasesAndWatches(): void {
    for (const lease of this.#leases) lease.close();
    this.#watches.close();
  }

  #read(name: string, key: string, options?: KvCallOptions): Promise<ReadResult> {
    checkKey(key);
    if (options?.onRevision === undefined)
      return this.#client.query(key, callOf(name, options, key)) as Promise<ReadResult>;
    return this.#entry(name, key, options).then((entry) => entry && [entry.value, entry.version]);
  }

  async #write(
    name: string,
    op: WriteOp & readonly [number, string, ...unknown[]],
    options: KvCallOptions | undefined,
  ): Promise<readonly [revision: number, effect: number]> {
    const [kind, key, value] = op;
    checkKey(key);
    if (kind === OpKind.append) checkKey(value, "value");
    else if (op.length > 2) checkValue(value);
    const span = kind === OpKind.deleteRange ? { keys: [], prefixes: [key] } : undefined;
    const result = await this.#client.submit(op, callOf(name, options, key, span));
    if (typeof result !== "number" && result.length === 3) throw errorOfRefusal(name, key, result as Refusal);
    const [revision, effect] = typeof result === "number" ? [Math.abs(result), result] : (result as [number, number]);
    options?.onRevision?.(revision);
    return [revision, effect];
  }
}

/** Builds the options of a call field by field, because V8 takes microseconds for a spread that is followed by more fields. */
function callOf(name: string, callOptions: CallOptions | undefined, key?: string, span?: Span): ServiceCallOptions {
  // The locks on which contending transactions queue bypass the clerk's per-key call order. A transaction waits for its lock, so
  // the lock must not wait behind a later deleteRange, which waits for the transaction.
  const ordered = key !== undefined && isContentionKey(key) ? undefined : key;
  return {
    name,
    key: ordered,
    span,
    signal: callOptions?.signal,
    timeoutMs: callOptions?.timeoutMs,
  } as ServiceCallOptions;
}

/** Generates ten random letters and digits. Two small numbers convert to a string faster than one large number. */
function randomName(random: Random): string {
  const half = (): string => random.int(36 ** 4, 36 ** 5 - 1).toString(36);
  return half() + half();
}

/** Returns the key of a transaction that has only one operation. The store does not report which operation it refused. */
function onlyKeyOf(ops: readonly (readonly [what: unknown, key: string, ...rest: unknown[]])[]): string | undefined {
  return ops.length === 1 ? ops[0]?.[1] : undefined;
}

function textOf(name: string, key: string, value: Value): string {
  if (typeof value === "string") return value;
  throw new NotTextError(name, key);
}

/** Creates a client of the cluster. `servers` may be in any order. The clerk sends nothing before its first call. */
export function makeClerk(servers: readonly ClientEnd[], options: ClerkOptions): Clerk {
  return new KVClerk({ ...options, name: KV_SERVICE, servers });
}
