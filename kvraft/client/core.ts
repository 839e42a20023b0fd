// The state of a Clerk (clerk.ts), and the operations on it that only this package may use.
//
// Every call of a method passes `dispatch`, which reports it to the tracer, checks its options, and hands it through
// the interceptors to the method's body:
//
//     kv.append(...)  →  tracing.ts  →  `checkCall`  →  interceptors, such as the default timeout  →  the body

import { forkRandom, ignoreExpected, type CallOptions, type Runtime } from "../../runtime/index.js";
import { Client, ClosedError, type ClientInternals, type ClientOptions } from "../../service/internal.js";
import { LOCKS } from "../commands.js";
import { checkKey } from "./arguments.js";
import { checkCall, isWatchOrJob, returnsPromise } from "./call-table.js";
import type { Caller, Dispatch, Interceptor, Method, MethodCall } from "./call-table.js";
import type { StoreClient } from "./calls.js";
import type { Clerk } from "./contract.js";
import { ReadForwarder } from "./forwarding/read-forwarding.js";
import { newLeaseId } from "./ids.js";
import type { LeaseStore } from "./leases/lease.js";
import { RenewedLeases } from "./leases/renewed-leases.js";
import { lockStoreOf } from "./lock-store.js";
import { LockQueue, type LockStore } from "./locks/lock.js";
import { sizeOf } from "./request-size.js";
import { traceCall } from "./tracing.js";
import { SharedContention } from "./transactions/contention/shared-contention.js";
import type { TransactionContext } from "./transactions/interfaces.js";
import { ClientStreams } from "./watches/client-streams.js";
import { Watches } from "./watches/watch.js";

const cores = new WeakMap<object, ClerkCore>();

/** Returns a Clerk's core, or undefined if `clerk` is a program's own implementation, a proxy or a copy. */
export function coreOf(clerk: object): ClerkCore | undefined {
  return cores.get(clerk);
}

/** Clerks may share a `pool` and `streams`. If those are omitted, the Clerk creates its own. */
export interface ClerkParts extends Pick<ClientInternals, "pool" | "readLocally"> {
  readonly streams?: ClientStreams;
}

type NewClerk = (core: ClerkCore, caller: Caller) => Clerk;

/** `makeCore` in make-clerk.ts creates a core together with its Clerk. */
export class ClerkCore {
  /** The program's Clerk. The program may replace its methods, for example with a spy. */
  readonly clerk: Clerk;
  readonly #originalMethods: Clerk;
  readonly #newClerk: NewClerk;

  readonly client: StoreClient;
  readonly runtime: Runtime;
  /** The leases that this Clerk renews, including one for each lock that it holds or waits for. */
  readonly leases: RenewedLeases;
  readonly watches: Watches;
  /** The timeout that an interceptor gives to calls without one. */
  defaultTimeoutMs = Infinity;

  #interceptorChain: Dispatch = (call) => (this.#isRefused(call) ? closedResultOf(call) : call.run(...call.args));

  // These are created on first use, because many Clerks only read and write keys.
  #internalClerk: Clerk | undefined;
  #keptOpenClerk: Clerk | undefined;
  #lockStore: (LockStore & LeaseStore) | undefined;
  #transactions: TransactionContext | undefined;

  constructor(newClerk: NewClerk, options: ClientOptions, { streams, ...parts }: ClerkParts = {}) {
    this.client = new Client(
      { ...options, sizeOf },
      {
        ...parts,
        trustsCallOptions: true,
        // A server may decline a large query in a batch, and the client then resends it alone. Later writes of the key
        // must keep waiting for it.
        keepsOrderOfResentQueries: true,
        // The forwarder answers a read from this Clerk's own pending writes, so that a popular key stays fast.
        makeForwarder: (control) => new ReadForwarder(control, options.runtime),
      },
    );
    this.runtime = { ...options.runtime, random: forkRandom(options.runtime.random, "clerk") };
    this.leases = new RenewedLeases(options.runtime);
    // The cast is needed because the client's type lists only the store's queries, and not those of watch streams.
    streams ??= new ClientStreams(this.client as never, this.runtime);
    this.watches = new Watches(this.client, streams, this.runtime);

    this.#newClerk = newClerk;
    this.clerk = newClerk(this, "program");
    this.#originalMethods = { ...this.clerk };
    cores.set(this.clerk, this);
  }

  // ---- The way of a call --------------------------------------------------------------------------------------------

  dispatch(call: MethodCall): unknown {
    if (call.caller === "keptOpen" && this.isReplaced(call.name)) {
      // The program's replacement must see the call. It then counts as the program's, so a closing Clerk refuses it.
      return (this.clerk[call.name] as Method)(...call.args);
    }

    const { tracer } = this.runtime;
    if (!tracer?.hasSubscribers) return checkCall(call, this.#interceptorChain);
    return traceCall(tracer, call, (traced) => checkCall(traced, this.#interceptorChain));
  }

  /** Adds an interceptor. It sees each call before those that were added earlier. */
  intercept(interceptor: Interceptor): void {
    const next = this.#interceptorChain;
    this.#interceptorChain = (call) => interceptor(call, next);
  }

  isReplaced(name: keyof Clerk): boolean {
    return this.clerk[name] !== this.#originalMethods[name];
  }

  // ---- What locks, jobs and transactions share ----------------------------------------------------------------------

  /** The Clerk that locks and jobs call. Their calls are traced, but a spy on the program's Clerk does not see them. */
  get internalClerk(): Clerk {
    return (this.#internalClerk ??= this.#newClerk(this, "internal"));
  }

  /** The few operations that locks, leases, `observe` and `follow` need. */
  get lockStore(): LockStore & LeaseStore {
    const { client, runtime, leases, watches } = this;
    return (this.#lockStore ??= lockStoreOf({ client, runtime, clerk: this.internalClerk, leases, watches }));
  }

  /** Returns the wait queue of a lock, semaphore or job. `root` is the prefix of all locks, or that of all jobs. */
  lockQueue(root: string, name: string, permits?: number): LockQueue {
    checkKey(name, "name");
    return new LockQueue(this.lockStore, `${root}${name}/`, permits);
  }

  get transactions(): TransactionContext {
    return (this.#transactions ??= {
      client: this.client,
      newLease: this.newTtlLeaseId,
      // Transactions that keep conflicting take turns by means of ordinary locks.
      contention: new SharedContention({
        runtime: this.runtime,
        // If the waiter's lease is lost, the result is null. A program's `lock` would join the queue again instead.
        lock: (name, value, options) => this.lockQueue(LOCKS, name).acquire(value, options, "untilLeaseIsLost"),
        listValues: async (prefix, limit, options) => {
          const { entries } = await this.internalClerk.list(prefix, { ...options, limit });
          return entries.map(({ value }) => value);
        },
      }),
    });
  }

  // ---- Leases -------------------------------------------------------------------------------------------------------

  /** The lease that implements a key's TTL is never local (ids.ts), because the key outlives the Clerk. */
  readonly newTtlLeaseId = (): number => newLeaseId(this.runtime);

  /**
   * Called after the store was restored from a backup, which may lack this clerk's locks and leases. Aborts all of
   * them, or with `isLost` only those whose keys it selects.
   */
  onRestored(isLost?: (key: string) => boolean): void {
    this.leases.loseAll(isLost);
  }

  /**
   * Called if the store runs in this process, and no other can open it. The clerk's locks and leases then last while
   * the store `isWorking`, and end with it (ids.ts). Returns the test for the leases that the store must not expire.
   */
  useLocalLeases(isWorking: () => boolean): (id: number | bigint) => boolean {
    this.leases.areKeptByStore = isWorking;
    return (id) => typeof id === "number" && this.leases.isRenewing(id);
  }

  // ---- Closing ------------------------------------------------------------------------------------------------------

  /** The first step of closing. The client stays open for the keep-alives and releases of locks that are in use. */
  closeLeasesAndWatches(options: CallOptions = {}): void {
    const releasing = this.leases.close(options);
    // `track` makes the client's own `close` wait until those locks have been released.
    if (releasing !== undefined) this.client.track(() => releasing).catch(ignoreExpected);
    this.watches.close();
  }

  /**
   * Runs an operation of several calls, and makes `close` wait for it. `work` must make its calls through the Clerk
   * that it is given, because a closing Clerk refuses the program's calls.
   */
  keepOpen<T>(work: (clerk: Clerk) => Promise<T>): Promise<T> {
    this.#keptOpenClerk ??= this.#newClerk(this, "keptOpen");
    const result = work(this.#keptOpenClerk);
    this.client.pending.keepOpen(result);
    return result;
  }

  /**
   * A closing client refuses calls itself, unless it is *draining*: it then accepts them, because `close` waits for an
   * operation of `keepOpen` that needs more calls. Only the Clerk can tell which calls are the program's.
   */
  #isRefused({ caller, facts }: MethodCall): boolean {
    if (!this.client.pending.isDraining || caller !== "program") return false;
    // A watch or a job notices by itself that the Clerk is closing.
    return !facts.closes && !isWatchOrJob(facts);
  }
}

/** Returns the `ClosedError` of a refused call, in the form that its method returns. */
function closedResultOf({ facts }: MethodCall): unknown {
  const fail = (): Promise<never> => Promise.reject(new ClosedError());
  if (returnsPromise(facts)) return fail();

  // A scan returns an iterable, whose first step fails.
  return { [Symbol.asyncIterator]: () => ({ next: fail }) };
}
