// The Clerk, the client of the key/value store. contract.ts documents its methods.
//
// A method validates its arguments, encodes a command or query (commands.ts), and decodes the result. Ranges,
// transactions, leases, locks, watches and jobs have their own files. The Clerk's state is in core.ts, so that a
// program finds only the documented methods on the object that it holds.
//
// Invariant: a call takes its place in the order of its key before its first await. So a program can overlap calls and
// still rely on their order.
//
// `#method` wraps each method, so that core.ts's `dispatch` traces the call and checks its options first.
//
// To trace an Append, read `append` and `#write`. To trace a Get, read `get` and `#read`. Both hand their request to
// calls.ts, which passes it to service/client/client.ts for batching, retries and sessions.

import { checkOptions, InvalidArgumentError, isCount, mustBe, rejectAtCaller } from "../../runtime/index.js";
import { DISPOSE_TIMEOUT_MS, type Reads } from "../../service/internal.js";
import { JOBS, LOCKS, OpKind, PutAt, ReadResultAt } from "../commands.js";
import type { ReadResult, ResultOf, Value } from "../commands.js";
import { checkCount, checkFlag, checkKey, checkValue, Known } from "./arguments.js";
import { incrementWithinBounds } from "./bounded-increment.js";
import type { KvCallOptions, PutOptions } from "./call-options.js";
import { CALLS, type Caller, type Method } from "./call-table.js";
import { accepted, query, readEntry, readOptionsOf, requestOptionsOf, submit, textOf } from "./calls.js";
import type { Clerk } from "./contract.js";
import type { ClerkCore } from "./core.js";
import { revisionIn, type KeyWrite } from "./forwarding/key-state.js";
import { randomName } from "./ids.js";
import { JobRunner } from "./jobs/every.js";
import { fromJson, toJson } from "./json.js";
import { checkTtl, openLease } from "./leases/lease.js";
import { runLocked, type HeldLock, type Lock, type LockOptions, type Waiter } from "./locks/lock.js";
import { observe } from "./locks/observe.js";
import { deleteRange } from "./ranges/delete-range.js";
import { list } from "./ranges/ranges.js";
import { scan } from "./ranges/scan.js";
import { compare } from "./compare.js";
import { runTransaction } from "./transactions/transaction.js";
import { copyIfBytes, lifetimeOf, putOf } from "./values.js";
import { exactSource, follow } from "./watches/follow.js";

/** The object that a program holds. A private method's parameter `name` is the public method to name in errors. */
export class KVClerk implements Clerk {
  readonly #core: ClerkCore;
  readonly #caller: Caller;

  constructor(core: ClerkCore, caller: Caller) {
    this.#core = core;
    this.#caller = caller;
  }

  /**
   * Defines a public method, whose calls are traced, checked and intercepted before `run` gets them. The methods are
   * fields, and need no `this`, so that `const { get } = kv`, `{ ...kv }` and a `Proxy` work.
   */
  #method<Name extends keyof Clerk>(name: Name, run: Clerk[Name]): Clerk[Name] {
    const facts = CALLS[name];
    // The object literal gives the function the method's name, which stack traces then show.
    const named = {
      [name]: (...args: unknown[]) =>
        this.#core.dispatch({ name, facts, args, caller: this.#caller, run: run as Method }),
    };
    return named[name as string] as Clerk[Name];
  }

  // ---- Writes of one key --------------------------------------------------------------------------------------------

  append = this.#method("append", async (key, value, options) => {
    // Like a key, and unlike the value of a put, it must be text.
    checkKey(value, "value");
    await this.#write("append", [OpKind.append, key, value], options);
  });

  async #write<const Op extends KeyWrite>(name: string, op: Op, options?: KvCallOptions): Promise<ResultOf<Op>> {
    const [, key] = op;
    checkKey(key);
    const outcome = await submit(this.#core.client, op, requestOptionsOf(name, options, key));
    const result = accepted<ResultOf<Op>>(name, key, outcome);
    options?.onRevision?.(revisionIn(result));
    return result;
  }

  put = this.#method("put", async (key, value, options) => {
    await this.#put("put", key, value, options);
  });

  putJSON = this.#method("putJSON", async (key, value, options) => {
    await this.#put("putJSON", key, toJson("putJSON", value), options);
  });

  #put(name: string, key: string, value: Value, options: PutOptions | undefined): Promise<unknown> {
    checkValue(value);
    const op = putOf(key, value, options, this.#core.newTtlLeaseId);
    const ttlMs = op[PutAt.ttlMs];
    if (ttlMs === undefined) return this.#write(name, op, options);

    // `putFor` needs the id of the lease that implements the TTL, which `putOf` has chosen.
    return this.#write(name, [OpKind.putFor, key, op[PutAt.value], op[PutAt.lease] as number, ttlMs], options);
  }

  putIf = this.#method("putIf", async (key, value, version, options) => {
    if (!isCount(version)) {
      const message = `the version of putIf must be a non-negative integer (0 for an absent key), not ${String(version)}`;
      throw new InvalidArgumentError(message);
    }
    checkValue(value);

    const lifetime = lifetimeOf("putIf", options ?? {}, this.#core.newTtlLeaseId);
    const copy = copyIfBytes(value);
    const [, result] = await this.#write("putIf", [OpKind.putIf, key, copy, version, ...lifetime], options);
    // The result is the new version, or after a mismatch the negated stored version.
    return { ok: result > 0, version: Math.abs(result) };
  });

  increment = this.#method("increment", async (key, by = 1, options = {}) => {
    if (!Number.isSafeInteger(by)) throw mustBe("the amount of increment", "a safe integer", by);
    // These are the command's last fields: `[lease, ttlMs]`, or none without a TTL.
    const lifetime = lifetimeOf("increment", { ttlMs: options.ttlMs }, this.#core.newTtlLeaseId);
    const hasBounds = options.atLeast !== undefined || options.atMost !== undefined;
    if (hasBounds) return await incrementWithinBounds(this.#core.client, key, by, lifetime, options);

    const [, sum] = await this.#write("increment", [OpKind.increment, key, by, ...lifetime], options);
    return sum;
  });

  touch = this.#method("touch", async (key, ttlMs, options) => {
    checkTtl(ttlMs);
    const result = await this.#write("touch", [OpKind.touch, key, this.#core.newTtlLeaseId(), ttlMs], options);
    // The result is the revision, negated if the key does not exist.
    return result > 0;
  });

  delete = this.#method("delete", async (key, options) => {
    const result = await this.#write("delete", [OpKind.delete, key], options);
    // The result is the revision, negated if the key did not exist.
    return result > 0;
  });

  // ---- Reads of one key ---------------------------------------------------------------------------------------------

  get = this.#method("get", async (key, options) => {
    const item = await this.#read("get", key, options, "value");
    return item === null ? "" : textOf("get", key, item[ReadResultAt.value]);
  });

  #read(name: string, key: string, options: KvCallOptions | undefined, reads: Reads): Promise<ReadResult> {
    const { client } = this.#core;
    checkKey(key);
    // A Get is encoded as a bare string, its key, while every other query is a tuple. Its result has no revision.
    if (options?.onRevision === undefined) return query(client, key, readOptionsOf(name, options, key, reads));
    return readEntry(client, name, key, options, reads).then((entry) => entry && [entry.value, entry.version]);
  }

  getJSON = this.#method("getJSON", async <T>(key: string, options?: KvCallOptions) => {
    const item = await this.#read("getJSON", key, options, "value");
    return item && (fromJson("getJSON", key, item[ReadResultAt.value]) as T);
  });

  read = this.#method("read", async (key, options) => {
    const item = await this.#read("read", key, options, "version");
    return item && { value: textOf("read", key, item[ReadResultAt.value]), version: item[ReadResultAt.version] };
  });

  entry = this.#method("entry", async (key, options) => {
    return await readEntry(this.#core.client, "entry", key, options);
  });

  // ---- Ranges and transactions --------------------------------------------------------------------------------------

  list = this.#method("list", async (prefix, options = {}) => {
    return await list(this.#core.client, this.#core.runtime.clock, prefix, options);
  });

  scan = this.#method("scan", (prefix, options = {}) => scan(this.#core.client, prefix, options));

  deleteRange = this.#method("deleteRange", async (prefix, options = {}) => {
    return await deleteRange(this.#core.client, this.#core.runtime, prefix, options);
  });

  transaction = this.#method("transaction", async (body, options = {}) => {
    if (typeof body !== "function") throw mustBe("the body of a transaction", "a function", body);
    return await runTransaction(this.#core.transactions, body, options);
  });

  compare = this.#method("compare", async (comparisons, then, otherwise = [], options = {}) => {
    return await compare(this.#core.client, this.#core.runtime, comparisons, then, otherwise, options);
  });

  // ---- Leases, locks and jobs ---------------------------------------------------------------------------------------

  lease = this.#method("lease", async (options = {}) => await openLease(this.#core.lockStore, options));

  lock = this.#method("lock", async (name, options = {}) => await this.#acquire(name, "", options));

  elect = this.#method("elect", async (name, value = "", options = {}) => await this.#acquire(name, value, options));

  withLock = this.#method("withLock", async <T>(name: string, ...rest: unknown[]): Promise<T> => {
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
  });

  /** Waits until the lock is held. The result is the caller's entry in the wait queue, which implements `Lock`. */
  #acquire(name: string, value: string, options: LockOptions): Promise<Waiter> {
    return this.#core.lockQueue(LOCKS, name).acquire(value, options, "untilHeld") as Promise<Waiter>;
  }

  tryLock = this.#method("tryLock", async (name, { value = "", ...options } = {}) => {
    return this.#core.lockQueue(LOCKS, name).acquire(value, options, /* wait: */ "never");
  });

  semaphore = this.#method("semaphore", async (name, permits, options = {}) => {
    if (!isCount(permits) || permits === 0) {
      throw new InvalidArgumentError(`permits must be a positive integer, not ${String(permits)}`);
    }
    return (await this.#core.lockQueue(LOCKS, name, permits).acquire("", options, "untilHeld")) as Lock;
  });

  observe = this.#method("observe", (name, { signal } = {}) => {
    checkKey(name, "name");
    return observe(this.#core.lockStore, `${LOCKS}${name}/`, signal ? { signal } : {}, this.#core.watches.isClosed);
  });

  every = this.#method("every", (name, schedule, job, options = {}) => {
    const queue = this.#core.lockQueue(JOBS, name);
    const { runtime, internalClerk, leases } = this.#core;
    const jobContext = {
      runtime,
      clerk: internalClerk,
      closed: leases.closed,
      queue,
      name,
      prefix: `${JOBS}${name}/`,
      id: randomName(runtime.random),
    };
    return new JobRunner(jobContext, schedule, job, options);
  });

  // ---- Watches ------------------------------------------------------------------------------------------------------

  watch = this.#method("watch", (prefix, options = {}) => {
    checkKey(prefix);
    checkCount("from", options.from ?? 0);
    checkFlag("exact", options.exact ?? false);
    checkFlag("progress", options.progress ?? false);
    return this.#core.watches.watch(prefix, options);
  });

  follow = this.#method("follow", (prefix, { coalesce, exact, signal } = {}) => {
    checkKey(prefix);
    checkFlag("coalesce", coalesce ?? false);
    checkFlag("exact", exact ?? false);

    // `follow` lists and watches through `source`, which covers either the one key or all keys with the prefix.
    const source = exact === true ? exactSource(this.#core.internalClerk) : this.#core.lockStore;
    return follow(source, prefix, { coalesce, signal }, this.#core.watches.isClosed);
  });

  // ---- Closing ------------------------------------------------------------------------------------------------------

  close = this.#method("close", async (options) => {
    this.#core.closeLeasesAndWatches(options);
    await this.#core.client.close(options);
  });

  [Symbol.asyncDispose] = this.#method(Symbol.asyncDispose, () => {
    this.#core.closeLeasesAndWatches({ timeoutMs: DISPOSE_TIMEOUT_MS });
    return this.#core.client[Symbol.asyncDispose]();
  });
}
