// The client's side of locks, semaphores and elections. All three are a FIFO wait queue of leased keys under one prefix
// (`LockQueue`). A `Waiter` is one key in that queue, and becomes the `Lock` that the program gets.

import { KvraftError, onAbort, within, type CallOptions } from "../../../runtime/index.js";
import { ClosedError } from "../../../service/internal.js";
import { isInQueue } from "../../commands.js";
import type { Changes, Entry } from "../../entry.js";
import { LockLostError } from "../../errors.js";
import { checkOnRead } from "../leases/checked-signal.js";
import {
  checkTtl,
  DEFAULT_TTL_MS,
  LeaseKeepAlive,
  MIN_KEEP_ALIVE_TTL_MS,
  type KeepAliveStore,
} from "../leases/lease.js";
import type { WatchOptions } from "../watches/watch.js";

/** A distributed lock, semaphore permit or leadership. It is backed by a lease, so it is freed if its holder dies. */
export interface Lock {
  /**
   * The fencing token. It increases with each holder of this lock and never repeats, so a resource that remembers the
   * highest token can reject stale holders.
   */
  readonly token: number;
  /**
   * Aborts when the lock may soon pass to another holder, as measured by this process's clock. The reason is a
   * `LockLostError` (`LOCK_LOST`). A paused process finds out only after it resumes, so also use `token`. `aborted` and
   * `throwIfAborted()` read the clock, so they are right even after the event loop was blocked. If the clerk was
   * closed, the reason's `cause` is a `ClosedError` (`CLOSED`).
   */
  readonly signal: AbortSignal;
  /**
   * Releases the lock to the next waiter. Does nothing if it was already released or lost. Never rejects: if the
   * cluster is unreachable, the lock's lease expires instead.
   */
  release(): Promise<void>;
  /** Calls `release()`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** The argument of the function that `Clerk.withLock` runs. */
export type HeldLock = Pick<Lock, "token" | "signal">;

/** Options for acquiring a lock. `timeoutMs` and `signal` limit the wait, not how long the lock is held. */
export interface LockOptions extends CallOptions {
  /**
   * The TTL of the lock's lease in milliseconds, at least 100. If the holder dies, the lock is freed after this time.
   * Default: 10,000.
   */
  readonly ttlMs?: number;
}

/** The result of joining a wait queue. */
export interface Joined {
  /** The revision that created the key. */
  readonly created: number;
  /** The number of keys ahead of the new key in the queue. */
  readonly ahead: number;
}

/** The store operations that a wait queue needs. */
export interface LockStore extends KeepAliveStore {
  /** Appends a new key to a wait queue, with a dedicated lease. */
  join(queue: string, key: string, value: string, lease: number, ttlMs: number, options: CallOptions): Promise<Joined>;
  delete(key: string, options: CallOptions): Promise<boolean>;
  /** Deletes a key although the clerk already refuses calls. */
  deleteWhileClosing(key: string, options: CallOptions): Promise<unknown>;
  /** Replaces a key's lease with an ordinary TTL, although the clerk already refuses calls. */
  touchWhileClosing(key: string, ttlMs: number): Promise<unknown>;
  /** Returns all keys with this prefix, and the revision at which they were read. */
  entries(
    prefix: string,
    options: CallOptions & { readonly keysOnly?: boolean },
  ): Promise<{ readonly entries: readonly Entry[]; readonly revision: number }>;
  /** Returns one page of the keys with this prefix. */
  list(
    prefix: string,
    options: CallOptions & { readonly keysOnly: true; readonly limit: number; readonly after: string },
  ): Promise<{ readonly entries: readonly Entry[]; readonly more: boolean }>;
  /**
   * Waits until `key` is among the first `permits` keys of its queue. Resolves to false if the key was deleted.
   */
  awaitPermit(key: string, created: number, permits: number, signal: AbortSignal): Promise<boolean>;
  watch(prefix: string, options: WatchOptions): AsyncIterable<Changes>;
  /**
   * Returns a unique name without a slash, for a waiter's key. The name also records the queue's number of `permits`,
   * so that the command line can show who holds a semaphore (claims.ts).
   */
  unique(permits: number): string;
}

/**
 * Ignores a denied read of the queue, whose error would name only the right to read. Joining the queue is denied next,
 * with an error that names all rights that a lock needs.
 */
function ignoreDenial(error: unknown): false {
  if (error instanceof KvraftError && error.code === "NOT_PERMITTED") return false;
  throw error;
}

/** The result of a wait whose key was deleted before it got a permit. No real token is 0. */
const NO_TOKEN = 0;

/** How long a caller waits for a permit. With "untilHeld", it joins the queue again if its lease is lost meanwhile. */
type Wait = "never" | "untilLeaseIsLost" | "untilHeld";

/**
 * The FIFO wait queue of a lock or semaphore, like etcd's `concurrency.Mutex`. Each client puts a leased key under the
 * prefix. The keys are ordered by creation revision, and the first `permits` of them hold the lock. A key is deleted
 * when its owner releases it or stops renewing its lease, so a dead process blocks the queue for at most one TTL.
 */
export class LockQueue {
  readonly #store: LockStore;
  readonly #prefix: string;
  readonly #permits: number;

  /** All keys of the queue start with `prefix`, so permissions by prefix apply to locks too. */
  constructor(store: LockStore, prefix: string, permits = 1) {
    this.#store = store;
    this.#prefix = prefix;
    this.#permits = permits;
  }

  /** Joins the queue and waits for a permit. Returns null if the wait ends without one. */
  async acquire(value: string, options: LockOptions, wait: Wait): Promise<Waiter | null> {
    const { ttlMs = DEFAULT_TTL_MS } = options;
    checkTtl(ttlMs, MIN_KEEP_ALIVE_TTL_MS);
    const store = this.#store;

    const joinAndWait = async (callOptions: CallOptions): Promise<Waiter | null> => {
      if (wait === "never") {
        // Look first, so that an attempt on a lock that is taken writes nothing.
        const isFull = await this.#isFull(callOptions).catch(ignoreDenial);
        if (isFull) return null;
      }

      for (;;) {
        const key = `${this.#prefix}${store.unique(this.#permits)}`;
        const waiter = new Waiter(store, key, ttlMs);
        // One request creates the waiter's lease and puts its key. `begin` then starts to renew that lease.
        const { created, ahead } = await waiter.begin((leaseId) =>
          store.join(this.#prefix, key, value, leaseId, ttlMs, callOptions),
        );

        try {
          const hasPermit = ahead < this.#permits;
          if (!hasPermit && wait === "never") {
            await waiter.release();
            return null;
          }

          // The fencing token is the key's creation revision.
          const token = hasPermit
            ? created
            : await waiter.whileLeaseLasts(callOptions, (stop) => this.#waitForPermit(key, created, stop));
          if (token !== NO_TOKEN) {
            const isHeld = await waiter.hold(token, callOptions);
            if (isHeld) return waiter;
          }
        } catch (error) {
          void waiter.release();
          if (waiter.isClerkClosed) throw new ClosedError();
          // Only the loss of the lease is a reason to join again. Any other error is the caller's.
          const isOnlyLeaseLost = !callOptions.signal?.aborted && waiter.signal.aborted;
          if (!isOnlyLeaseLost) throw error;
        }

        // This waiter has lost its lease, probably because this process was paused or partitioned. That shows in one of
        // three ways: its key was deleted, `hold` found the lease expired, or the lease's signal ended the wait. Only a
        // new waiter can try again.
        void waiter.release();
        if (wait === "untilLeaseIsLost") return null;
      }
    };

    return await within(store.clock, "lock", options, joinAndWait, (timeoutMs) =>
      store.describeStall(this.#prefix, timeoutMs),
    );
  }

  /** Reads only as many keys as it takes to find that all permits are held. */
  async #isFull(callOptions: CallOptions): Promise<boolean> {
    let count = 0;
    let after = "";
    for (let limit = this.#permits + 1; ; limit *= 2) {
      const { entries, more } = await this.#store.list(this.#prefix, { keysOnly: true, limit, after, ...callOptions });
      count += entries.filter(({ key }) => isInQueue(this.#prefix, key)).length;
      if (count >= this.#permits || !more) return count >= this.#permits;

      // Start the next page after the keys of a nested lock (such as "a/b" under "a"), which do not count for this one.
      const { key } = entries.at(-1) as Entry;
      const slash = key.indexOf("/", this.#prefix.length);
      // Appending the highest character, U+10FFFF, skips nearly all of those keys. Skipping is only an optimization:
      // keys that still sort after it are read and not counted, and the growing limit gets past them.
      after = slash < 0 ? key : `${key.slice(0, slash)}/\u{10ffff}`;
    }
  }

  /** Waits until the key holds a permit. Returns the key's creation revision, or `NO_TOKEN` if the key was deleted. */
  async #waitForPermit(key: string, created: number, signal: AbortSignal): Promise<number> {
    const isAdmitted = await this.#store.awaitPermit(key, created, this.#permits, signal);
    return isAdmitted ? created : NO_TOKEN;
  }
}

/**
 * Runs `work`, and then releases the lock. The signal that `work` gets aborts when the lock is lost, or when the
 * caller's `signal` aborts.
 */
export async function runLocked<T>(
  lock: Waiter,
  signal: AbortSignal | undefined,
  work: (lock: HeldLock) => T | Promise<T>,
): Promise<T> {
  const combined = signal ? combineSignals(lock.signal, signal) : undefined;
  try {
    return await lock.protect(() => work({ token: lock.token, signal: combined?.signal ?? lock.signal }));
  } finally {
    combined?.stopFollowing();
    await lock.release();
  }
}

/** Like `AbortSignal.any`, but the result is right even after the event loop was blocked, as a lock's signal is. */
function combineSignals(...sources: AbortSignal[]): { signal: AbortSignal; stopFollowing: () => void } {
  const combined = new AbortController();
  const removers = sources.map((source) => onAbort(source, () => combined.abort(source.reason)));
  for (const source of sources) if (source.aborted) combined.abort(source.reason);

  // A lock's signal checks the clock whenever it is read, and aborts if the lease may have expired. So each read of the
  // combined signal first reads the sources, only to trigger that check.
  const triggerChecks = (): boolean => sources.some(({ aborted }) => aborted);
  checkOnRead(combined.signal, triggerChecks);

  const stopFollowing = (): void => {
    for (const remove of removers) remove();
  };
  return { signal: combined.signal, stopFollowing };
}

/** A key in a wait queue. It stays there as long as its lease is renewed. */
export class Waiter extends LeaseKeepAlive implements Lock {
  /** The fencing token, or 0 while the waiter has not acquired the lock. */
  token = 0;

  constructor(store: LockStore, key: string, ttlMs: number) {
    super(store, {
      ttlMs,
      // In a sharded store, the lease lives in the shard of its key.
      route: key,
      // Deleting the key also ends its lease. A closed clerk refuses ordinary calls. But if a function was still
      // running under this lock when the clerk closed (`isDraining`), the key can only be deleted after that.
      end: (options) => (this.isDraining ? store.deleteWhileClosing(key, options) : store.delete(key, options)),
      outlastStore: () => store.touchWhileClosing(key, ttlMs),
      lostError: () => new LockLostError(key),
    });
  }

  /** Takes the lock after the waiter has been admitted. Returns false if its lease may have expired meanwhile. */
  async hold(token: number, callOptions: CallOptions): Promise<boolean> {
    // A waiter at the head of the queue keeps the lock as long as its lease lasts, so only the lease needs checking.
    if (!(await this.confirm(callOptions))) return false;
    this.token = token;
    return true;
  }

  /** Runs `work` with a signal that aborts when `signal` does or when this waiter's lease is lost. */
  async whileLeaseLasts<T>({ signal }: CallOptions, work: (stop: AbortSignal) => Promise<T>): Promise<T> {
    const stop = new AbortController();
    const end = (): void => stop.abort();
    const signals = signal === undefined ? [this.signal] : [signal, this.signal];
    if (signals.some(({ aborted }) => aborted)) end();
    const removers = signals.map((each) => onAbort(each, end));
    try {
      return await work(stop.signal);
    } finally {
      for (const remove of removers) remove();
    }
  }
}
