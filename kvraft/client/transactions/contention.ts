// Fairness for transactions that contend for a key.
//
// Optimistic retries favour the client that is nearest to the leader, however they are timed. So a transaction that
// keeps losing joins a FIFO wait queue, which is an ordinary lock, and transactions that find the queue in use join it
// too. The lock is advisory: the comparisons of the commit alone decide the outcome. If the lock is lost or refused,
// the transaction just retries.
//
// A transaction's conditions say that the keys which it has read are unchanged; the `operand` of each is the revision
// that it saw. Its `claim` is its place among the other calls of its own clerk (transaction-order.ts). Under
// overload, a transaction that cannot commit in time gives up both places (load-shedding.ts).

import {
  KeyMap,
  KeySet,
  KvraftError,
  onAbort,
  type CallOptions,
  type Runtime,
  type TimerHandle,
} from "../../../runtime/index.js";
import type { Call } from "../../../service/internal.js";
import { ConditionAt, LOCKS, RANGE, type Condition, type RangeCondition } from "../../commands.js";
import { show } from "../../errors.js";
import { LOCK_SUFFIX } from "../calls.js";
import { ContendedKeys, KeyWaiter } from "./load-shedding.js";
import { HeldCommits } from "./held-commits.js";
import type { Lock, LockOptions } from "../locks/lock.js";
import { explainTimeout, type WaitKind } from "./timeout-cause.js";
import type { TransactionOrder } from "./transaction-order.js";

/** After this many failed attempts, a transaction joins the wait queues of the keys that have changed. */
const MAX_OPTIMISTIC_ATTEMPTS = 3;
/**
 * A transaction joins the wait queue one attempt earlier if a key has advanced by this many revisions between two
 * attempts.
 */
const FAR_BEHIND = 8;
/** A clerk whose transactions never conflict checks for a wait queue on every fourth commit to a key. */
const CHECK_INTERVAL = 4;
/**
 * A transaction that conflicts this often at the head of the queue is losing to plain writes. It backs off to spare the
 * servers.
 */
const HOPELESS_LOSSES = 8;
const HOPELESS_BACKOFF_MS = 50;
/** A transaction that has run this often causes a warning. A clerk gives one for each key, up to a maximum. */
const WARN_AFTER_ATTEMPTS = 20;
const MAX_WARNINGS = 10;
const MAX_RECENT_KEYS = 256;
/** A transaction checks this many of its keys for wait queues, and joins at most this many queues. */
const MAX_QUEUES = 16;
/** The TTL of the lock. A contender that dies blocks the queue for this long. */
const TTL_MS = 3000;
/** A transaction releases its locks after this time. The time doubles if it was too short for one attempt. */
const INITIAL_HOLD_MS = 1000;
/** An attempt that finds a wait queue, and joining that queue, take about as long as this many turns on the key. */
const TURNS_TO_LOCK = 2;

export interface ContentionStore {
  readonly runtime: Runtime;
  /**
   * Returns null if the lease is lost during the wait. It does not try again, because on a very slow disk each further
   * lease would be lost too.
   */
  lock(name: string, options: LockOptions): Promise<Lock | null>;
  /** Returns the number of keys with this prefix, up to `limit`. */
  count(prefix: string, limit: number, options: CallOptions): Promise<number>;
}

/** The contention state of a key that this clerk's transactions have written recently. */
interface RecentKey {
  commits: number;
  hasQueue: boolean;
  isChecking: boolean;
  /** Whether this clerk lacks the permission to use the key's lock. */
  isDenied: boolean;
}

/** A key's contention lock, which a finished transaction has left for the next transaction of the same clerk. */
interface Handover {
  readonly lock: Lock;
  readonly acquiredAt: number;
  readonly timer: TimerHandle;
}

/** The state that the transactions of one clerk share. */
export class Contention {
  readonly store: ContentionStore;
  readonly heldCommits: HeldCommits = new HeldCommits();
  readonly contendedKeys: ContendedKeys = new ContendedKeys();
  readonly #recent = new KeyMap<RecentKey>();
  readonly #handovers = new KeyMap<Handover>();
  readonly #warnedOf = new KeySet();

  constructor(store: ContentionStore) {
    this.store = store;
  }

  hasQueue(key: string): boolean {
    return this.#recent.get(key)?.hasQueue === true || this.#handovers.has(key);
  }

  /**
   * Counts a commit to `key`, and periodically checks in the background whether other transactions are queuing for that
   * key. `ownLocks` is 1 if the caller is in that wait queue itself.
   */
  onCommit(key: string, isRetry: boolean, ownLocks: number): void {
    const recent = this.#recentOf(key);
    if ((++recent.commits % CHECK_INTERVAL !== 0 && !isRetry) || recent.isChecking || recent.isDenied) return;
    recent.isChecking = true;
    void this.store
      .count(`${LOCKS}${key}${LOCK_SUFFIX}/`, ownLocks + 1, { timeoutMs: TTL_MS })
      .then(
        (count) => (recent.hasQueue = count > ownLocks),
        (error: unknown) => this.#onError(key, error),
      )
      .finally(() => (recent.isChecking = false));
  }

  warnOfConflicts([key, field]: Condition | RangeCondition): void {
    if (this.#warnedOf.has(key) || this.#warnedOf.size === MAX_WARNINGS) return;
    this.#warnedOf.add(key);
    const what = field === RANGE ? `a range that it lists, such as ${show(key)},` : show(key);
    this.store.runtime.warn?.(
      `a transaction has run ${WARN_AFTER_ATTEMPTS} times and still retries, because ${what} keeps changing. ` +
        "If its function writes there through a Clerk, it conflicts with itself; write through tx instead",
    );
  }

  /**
   * Waits for the lock of a key. Returns null if the lock is refused or lost, or if the wait times out or is aborted.
   */
  async lock(key: string, options: CallOptions): Promise<Lock | null> {
    if (this.#recent.get(key)?.isDenied === true) return null;
    try {
      return await this.store.lock(key + LOCK_SUFFIX, { ...options, ttlMs: TTL_MS });
    } catch (error) {
      this.#onError(key, error);
      return null;
    }
  }

  /** Keeps a finished transaction's lock for up to `waitMs`, so that the clerk's next transaction can take it over. */
  handOver(key: string, lock: Lock, acquiredAt: number, waitMs: number): void {
    void this.takeOver(key)?.lock.release();
    const timer = this.store.runtime.clock.setTimeout(() => void this.takeOver(key)?.lock.release(), waitMs);
    this.#handovers.set(key, { lock, acquiredAt, timer });
  }

  takeOver(key: string): Handover | undefined {
    const handover = this.#handovers.get(key);
    if (handover !== undefined) this.store.runtime.clock.clearTimeout(handover.timer);
    this.#handovers.delete(key);
    return handover;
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
    this.#recent.set(key, (recent = { commits: 0, hasQueue: false, isChecking: false, isDenied: false }));
    return recent;
  }
}

/**
 * One transaction's state under contention: the keys that it conflicts on, and the advisory locks that it wants or
 * holds.
 */
export class Contender {
  readonly #shared: Contention;
  readonly #order: TransactionOrder;
  readonly #beganAt: number;
  readonly #timeoutMs: number;
  /** Undefined until the transaction has to wait for a key. */
  #waiter: KeyWaiter | undefined;
  /** What the transaction last waited for. */
  #waitKind: WaitKind = "key";
  /** The commit, if it was the last call that had to wait for an earlier one of this clerk. */
  #heldCommit: Call | undefined;
  /** Cancels the wait for a lock. It is set only during that wait. */
  #lockWait: AbortController | undefined;
  /** The keys whose locks this transaction wants. */
  #wanted: string[] = [];
  /** The locks that this transaction holds, in the same order as their keys in `#locked`. */
  #locks: Lock[] = [];
  #locked: string[] = [];
  #acquiredAt = 0;
  #attemptBeganAt = 0;
  #holdMs = INITIAL_HOLD_MS;
  #holdTimer: TimerHandle | undefined;
  #hasRetriedWithLocks = false;
  #hasReleasedEarly = false;
  #hasWarned = false;
  /** Whether a wait for a lock has failed. The transaction then joins no further wait queue. */
  #isRefused = false;
  #isFarBehind = false;
  #isOver = false;
  #retries = 0;
  /** Each of these commits has failed, or the transaction would have ended. */
  #answeredCommits = 0;
  #lossesWithLocks = 0;
  #conditions: readonly (Condition | RangeCondition)[] = [];
  #written: readonly string[] = [];
  /** The keys that this transaction read and that other writers changed between two of its attempts. */
  #changed: KeySet | undefined;
  /** The condition of the last read that was found to be outdated. A warning names its key. */
  #conflict: Condition | RangeCondition | undefined;

  constructor(shared: Contention, order: TransactionOrder, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#shared = shared;
    this.#order = order;
    this.#beganAt = shared.store.runtime.clock.now();
  }

  /**
   * Notes that a read or the commit waits for an earlier call of this clerk. That call may be a transaction that needs
   * this one's locks, or wait for such a transaction, so the locks are released. `keys` are those for which it may
   * wait, with the likeliest cause last.
   */
  onHeld(keys: readonly string[], commit?: Call): void {
    this.#unlock();
    this.#heldCommit = commit;
    const { claim } = this.#order;
    // Only a read waits for a write that has been sent.
    const key = keys.findLast((each) => !claim.isFirst(each) || (commit === undefined && claim.followsWrite(each)));
    if (key !== undefined) this.#waitFor(key, "key");
  }

  /** Like `onHeld`, for a list. */
  onRangeHeld(prefix: string): void {
    this.#unlock();
    this.#waitFor(prefix, "range");
  }

  onCommitAnswered(): void {
    this.#answeredCommits++;
    this.#waiter?.onCommitAnswered();
  }

  /** Returns an explanation of the timeout if the transaction has contended for a key. */
  onTimeout(): string | undefined {
    const wait = this.#waiter?.onTimeout();
    return explainTimeout({
      wait,
      waitKind: this.#waitKind,
      hasRead: this.#heldCommit === undefined || this.#conditions.length > 0,
      conflicts: this.#answeredCommits,
      outdated: this.#conditions.length === 1 ? this.#conditions[0] : this.#conflict,
      losesToTransactions: wait !== undefined && this.#shared.hasQueue(wait.key) && this.#lossesWithLocks === 0,
      isAttemptSlow: this.#shared.store.runtime.clock.now() - this.#attemptBeganAt > this.#timeoutMs / 2,
    });
  }

  /**
   * Returns false if the attempt must not commit, because it has been shed, has read an outdated value (`isStale`), has
   * read a key that an earlier call of this clerk is about to write, or has to join a wait queue first.
   */
  mayCommit(
    conditions: readonly (Condition | RangeCondition)[],
    written: readonly string[],
    isStale: boolean,
  ): boolean {
    if (this.#waiter?.isShed === true) return false;
    // A commit without conditions cannot conflict, so it is an ordinary write, which joins no wait queue.
    if (conditions.length === 0) return true;
    this.#written = written.slice(0, MAX_QUEUES);
    // An earlier write of this clerk to a key that was read is pending, so the commit would fail. The retry's read
    // waits for it.
    this.#conflict = conditions.find(([key, field]) => this.#order.claim.followsWrite(key, field === RANGE));
    if (isStale || this.#conflict !== undefined) return false;
    if (this.#conditions.length > 0) {
      const before = new KeyMap(this.#conditions.map(([key, , , operand]) => [key, operand]));
      // A range can seem changed after any write. Ranges come last among the conditions, so the conflict is blamed on a
      // range only if no single key has changed.
      this.#conflict = conditions.find(([key, , , operand]) => operand !== before.get(key) && before.has(key));
      for (const [key, , , operand] of conditions) {
        const advance = Number(operand) - Number(before.get(key) ?? operand);
        if (advance !== 0) (this.#changed ??= new KeySet()).add(key);
        this.#isFarBehind ||= advance >= FAR_BEHIND;
      }
    }
    this.#conditions = conditions;
    if (this.#want(this.#queued())) return false;
    for (const key of this.#written) this.#shared.onCommit(key, this.#retries > 0, Number(this.#locked.includes(key)));
    return true;
  }

  /**
   * Releases the locks without waiting for the commit's reply, which saves the next waiter a round trip. If the commit
   * fails, the transaction has lost its place in the wait queue, so it releases early only once.
   */
  onCommitSent(): void {
    if (this.#hasReleasedEarly || this.#locked.length === 0 || this.#order.isBlocking || this.#queued().length === 0)
      return;
    this.#hasReleasedEarly = true;
    this.#unlock();
  }

  /** Waits until the next attempt may begin. Rejects if the wait times out or is aborted. */
  async beforeRetry(options: CallOptions): Promise<void> {
    const { clock, random } = this.#shared.store.runtime;
    if (this.#conflict !== undefined)
      this.#waitFor(this.#conflict[ConditionAt.key], this.#conflict[ConditionAt.field] === RANGE ? "range" : "key");
    this.#hasRetriedWithLocks = true;
    if (this.#locked.length > 0) this.#lossesWithLocks++;
    // After too many failed attempts, the clerk's later transactions stop waiting for this one, and they may need its
    // locks.
    if (this.#order.onFailedAttempt()) this.#unlock();
    this.#want(this.#queued());
    if (++this.#retries >= MAX_OPTIMISTIC_ATTEMPTS || this.#isFarBehind)
      this.#want([...(this.#changed?.values() ?? [])]);
    if (this.#retries >= WARN_AFTER_ATTEMPTS && this.#conflict !== undefined && !this.#hasWarned) {
      this.#hasWarned = true;
      this.#shared.warnOfConflicts(this.#conflict);
    }
    const mustLock = this.#wanted.length > this.#locked.length && this.#mayQueue;
    if (mustLock) await this.#lockAll(options);
    if (this.#waiter?.isShed === true) await untilAborted(options.signal as AbortSignal);
    // A backoff that grew with each loss would favour the transactions that have waited least.
    const maxBackoffMs = this.#lossesWithLocks < HOPELESS_LOSSES ? 1 : HOPELESS_BACKOFF_MS;
    await clock.sleep(mustLock ? 0 : random.next() * maxBackoffMs, options.signal);
    this.#attemptBeganAt = clock.now();
  }

  end(): void {
    this.#isOver = true;
    this.#waiter?.end();
    this.#passOnLocks();
  }

  #passOnLocks(): void {
    const [key] = this.#locked;
    if (key !== undefined && this.#locked.length === 1 && this.#order.isBlocking) {
      // A clerk's transactions on a key run in order, and only the oldest queues for the lock, so it hands the lock to
      // the next.
      const attemptMs = this.#shared.store.runtime.clock.now() - this.#attemptBeganAt;
      this.#shared.handOver(
        key,
        this.#locks.pop() as Lock,
        this.#acquiredAt,
        Math.min(2 * attemptMs + 1, INITIAL_HOLD_MS),
      );
    }
    this.#unlock();
  }

  #waitFor(key: string, kind: WaitKind): void {
    // A read that the function has left behind may be repeated after the transaction has ended.
    if (this.#isOver) return;
    if (this.#waiter?.isShed !== true) this.#waitKind = kind;
    this.#waiter ??= new KeyWaiter(this.#shared.store.runtime.clock, this.#shared.contendedKeys, key, {
      beganAt: this.#beganAt,
      timeoutMs: this.#timeoutMs,
      isBehind: (contendedKey) => this.#order.claim.followsWrite(contendedKey, this.#waitKind === "range"),
      turnsNeeded: (contendedKey) => this.#turnsNeeded(contendedKey),
      onShed: () => {
        this.#lockWait?.abort();
        if (this.#heldCommit !== undefined) this.#shared.heldCommits.cancel(this.#heldCommit);
        this.#passOnLocks();
        this.#order.claim.release();
      },
    });
    this.#waiter.waitFor(key);
  }

  #turnsNeeded(key: string): number {
    if (this.#lockWait !== undefined) return 1;
    // A commit also waits for earlier calls that only read the key.
    const isCommitHeld = this.#heldCommit?.isHeld === true && !this.#heldCommit.isOver;
    if (!isCommitHeld && !this.#order.claim.followsWrite(key, this.#waitKind === "range")) return 0;
    return this.#shared.hasQueue(key) ? 1 + TURNS_TO_LOCK : 1;
  }

  /** Returns the written keys for which other transactions are known to queue. */
  #queued(): string[] {
    return this.#written.filter((key) => this.#shared.hasQueue(key));
  }

  /** A transaction joins no wait queue while its commit would be held, because `onHeld` would release the lock. */
  get #mayQueue(): boolean {
    if (this.#isRefused || this.#waiter?.isShed === true) return false;
    return this.#written.every((key) => this.#order.claim.isFirst(key));
  }

  /** Adds keys to those whose locks this transaction wants. Returns whether one of them is new. */
  #want(keys: readonly string[]): boolean {
    if (keys.length === 0 || !this.#mayQueue) return false;
    const { length } = this.#wanted;
    this.#wanted = [...new KeySet([...this.#wanted, ...keys]).values()].slice(0, MAX_QUEUES);
    return this.#wanted.length > length;
  }

  /** Takes the locks in the order of their keys, which rules out a deadlock. */
  async #lockAll(options: CallOptions): Promise<void> {
    const { clock } = this.#shared.store.runtime;
    this.#unlock();
    for (const key of this.#wanted.toSorted()) {
      const handover = this.#shared.takeOver(key);
      const isInherited = handover !== undefined && this.#wanted.length === 1 && this.#beganAt < handover.acquiredAt;
      if (!isInherited) void handover?.lock.release();
      const lock = isInherited ? handover.lock : await this.#lock(key, options);
      if (lock === null) {
        this.#isRefused = true;
        return this.#unlock();
      }
      this.#acquiredAt = isInherited ? handover.acquiredAt : clock.now();
      this.#locks.push(lock);
      this.#locked.push(key);
    }
    this.#waiter?.onLocked();
    this.#hasRetriedWithLocks = false;
    this.#holdTimer = clock.setTimeout(() => {
      if (!this.#hasRetriedWithLocks) this.#holdMs *= 2;
      this.#unlock();
    }, this.#holdMs);
  }

  /** Waits for a lock until the transaction is aborted or shed. */
  async #lock(key: string, options: CallOptions): Promise<Lock | null> {
    const { signal } = options;
    this.#waitFor(key, "lock");
    if (signal === undefined || signal.aborted) return await this.#shared.lock(key, options);
    const wait = (this.#lockWait = new AbortController());
    const release = onAbort(signal, () => wait.abort());
    const lock = await this.#shared.lock(key, { signal: wait.signal });
    release();
    this.#lockWait = undefined;
    return lock;
  }

  #unlock(): void {
    if (this.#locked.length === 0) return;
    if (this.#holdTimer !== undefined) this.#shared.store.runtime.clock.clearTimeout(this.#holdTimer);
    for (const lock of this.#locks) void lock.release();
    this.#holdTimer = undefined;
    this.#locks = [];
    this.#locked = [];
  }
}

async function untilAborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await new Promise<void>((resolve) => onAbort(signal, resolve));
}
