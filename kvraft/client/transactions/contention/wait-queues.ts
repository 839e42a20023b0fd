// A clerk's view of the wait queues in which the transactions of all clients take turns on a key. A wait queue is an
// ordinary lock, whose name is the key plus a suffix.
//
// A queue has two kinds of waiters. A *reader* reads the key, and so can lose a conflict on it. An *overwriter* writes
// the key without reading it. It cannot lose, and queues only so that it does not starve the readers.
//
// Transactions join a queue when they find it *in use*, which means that it contains a reader. Overwriters do not
// count, or they would keep each other queuing long after the last reader has gone. Each waiter publishes its kind as
// the value with which it requests the lock.

import { KeyMap, KvraftError, type CallOptions, type Runtime, type TimerHandle } from "../../../../runtime/index.js";
import { LOCKS } from "../../../commands.js";
import { LOCK_SUFFIX } from "../../calls.js";
import type { Lock, LockOptions } from "../../locks/lock.js";

/** A clerk whose transactions never conflict checks for a wait queue on every fourth commit to a key. */
const CHECK_INTERVAL = 4;
const MAX_RECENT_KEYS = 256;
/** The TTL of the lock. A contender that dies blocks the queue for this long. */
const TTL_MS = 3000;
/** The lock's value for an overwriter. A reader has "". */
const OVERWRITER = "overwriter";
/**
 * A check reads at most this many waiters, so it can miss a reader behind that many overwriters. That corrects itself:
 * the queue then seems unused, no more overwriters join, and the reader moves up until a check finds it.
 */
const MAX_CHECKED_WAITERS = 256;

/** The operations of the clerk that wait queues need. */
export interface ContentionStore {
  readonly runtime: Runtime;
  /**
   * Acquires a lock. Returns null if the waiter's lease is lost during the wait. It does not try again, because on a
   * very slow disk each further lease would be lost too.
   */
  lock(name: string, value: string, options: LockOptions): Promise<Lock | null>;
  /** Returns the values of the keys with this prefix, up to `limit` of them. */
  listValues(prefix: string, limit: number, options: CallOptions): Promise<unknown[]>;
}

/** The contention state of a key that this clerk's transactions have written recently. */
interface RecentKey {
  commits: number;
  hasQueue: boolean;
  isChecking: boolean;
  /** Whether this clerk lacks the permission to use the key's lock. */
  isDenied: boolean;
}

export interface AcquiredLock {
  readonly key: string;
  readonly lock: Lock;
  readonly acquiredAt: number;
  /** Whether the transaction that queued for the lock reads the key. */
  readonly isReader: boolean;
}

/** A lock that a finished transaction has left for the next transaction of the same clerk. */
interface Handover {
  readonly acquired: AcquiredLock;
  readonly timer: TimerHandle;
}

export class WaitQueues {
  readonly #store: ContentionStore;
  readonly #recent = new KeyMap<RecentKey>();
  readonly #handovers = new KeyMap<Handover>();

  constructor(store: ContentionStore) {
    this.#store = store;
  }

  /**
   * Whether the key's wait queue is known to be in use. Either the last check has found a reader in it, or this clerk
   * still keeps the lock of a finished reader (see `handOver`).
   */
  hasQueue(key: string): boolean {
    return this.#recent.get(key)?.hasQueue === true || this.#handovers.get(key)?.acquired.isReader === true;
  }

  /**
   * Counts a commit to `key`, and periodically checks in the background whether other readers are queuing for that
   * key. `isCallerAReader` says that the caller is in that wait queue as a reader itself.
   */
  onCommit(key: string, isRetry: boolean, isCallerAReader: boolean): void {
    const recent = this.#recentOf(key);
    recent.commits++;
    const isCheckDue = isRetry || recent.commits % CHECK_INTERVAL === 0;
    if (!isCheckDue || recent.isChecking || recent.isDenied) return;

    recent.isChecking = true;
    const ownReaders = isCallerAReader ? 1 : 0;
    void this.#hasOtherReaders(key, ownReaders)
      .then(
        (hasReaders) => (recent.hasQueue = hasReaders),
        (error: unknown) => this.#onError(key, error),
      )
      .finally(() => (recent.isChecking = false));
  }

  async #hasOtherReaders(key: string, ownReaders: number): Promise<boolean> {
    // The check has up to two steps. The first reads just one waiter more than the caller itself, which usually finds
    // another reader or the end of the queue. Only if an overwriter is in the way does the second step read further.
    const shortLimit = ownReaders + 1;
    for (const limit of [shortLimit, MAX_CHECKED_WAITERS]) {
      const waiters = await this.#store.listValues(`${LOCKS}${key}${LOCK_SUFFIX}/`, limit, { timeoutMs: TTL_MS });
      const readers = waiters.filter((value) => value !== OVERWRITER);
      if (readers.length > ownReaders) return true;
      const hasSeenWholeQueue = waiters.length < limit;
      if (hasSeenWholeQueue) return false;
    }
    return false;
  }

  /** Waits for the lock of a key. Returns null if the lock is denied or lost, or if the wait is aborted. */
  async lock(key: string, isReader: boolean, signal: AbortSignal): Promise<AcquiredLock | null> {
    if (this.#recent.get(key)?.isDenied === true) return null;
    try {
      const lock = await this.#store.lock(key + LOCK_SUFFIX, isReader ? "" : OVERWRITER, { signal, ttlMs: TTL_MS });
      return lock === null ? null : { key, lock, isReader, acquiredAt: this.#store.runtime.clock.now() };
    } catch (error) {
      this.#onError(key, error);
      return null;
    }
  }

  /** Keeps a finished transaction's lock for up to `keepMs`, so that the clerk's next transaction can take it over. */
  handOver(acquired: AcquiredLock, keepMs: number): void {
    const release = (): void => {
      const unclaimed = this.takeOver(acquired.key);
      void unclaimed?.lock.release();
    };

    // A key has at most one handover, so an earlier one that was not taken over is released now.
    release();
    this.#handovers.set(acquired.key, { acquired, timer: this.#store.runtime.clock.setTimeout(release, keepMs) });
  }

  takeOver(key: string): AcquiredLock | undefined {
    const handover = this.#handovers.get(key);
    if (handover !== undefined) this.#store.runtime.clock.clearTimeout(handover.timer);
    this.#handovers.delete(key);
    return handover?.acquired;
  }

  #onError(key: string, error: unknown): void {
    const recent = this.#recentOf(key);
    recent.hasQueue = false;
    recent.isDenied ||= error instanceof KvraftError && error.code === "NOT_PERMITTED";
  }

  #recentOf(key: string): RecentKey {
    let recent = this.#recent.get(key);
    if (recent !== undefined) return recent;
    // Forgetting all recent keys is harmless: a contended key's wait queue is found again within a few commits.
    if (this.#recent.size === MAX_RECENT_KEYS) this.#recent.clear();
    recent = { commits: 0, hasQueue: false, isChecking: false, isDenied: false };
    this.#recent.set(key, recent);
    return recent;
  }
}
