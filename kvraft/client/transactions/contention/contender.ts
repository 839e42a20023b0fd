// Fairness for transactions that contend for a key.
//
// Optimistic retries favour the client that is nearest to the leader, however they are timed. So a transaction that
// keeps losing joins a FIFO wait queue, which is an ordinary lock, and transactions that find the queue in use join it
// too. The lock is advisory: the comparisons of the commit alone decide the outcome. If the lock is lost or refused,
// the transaction just retries.
//
// Suppose that clerk A runs the transactions A1 and A2 on one hot key, and clerk B runs B1 on it:
//
//     the key's wait queue     B1 (holds the lock)  ←  A1
//     clerk A's call order                             A1  ←  A2
//
// A1 waits in the queue, behind other clerks. A2 waits in its own clerk, behind an earlier call on the key
// (../transaction-order.ts). A read or commit that waits in the clerk, and so has not been sent, is *held*.
//
// B1 waits for nothing. It has its *turn*, which lasts until the reply to its commit.
//
// Under overload, a waiting transaction that cannot commit in time is *shed*: it stops waiting in both places, and
// fails at its timeout (load-shedding.ts).
//
// Each transaction has a `Contender`, and the contenders of a clerk share one `SharedContention`. For each attempt, the
// contender is called in this order:
//
//     onHeld, onRangeHeld     if a read is held
//     prepareCommit           when the function has returned; may veto the commit
//     onHeld                  if the commit is held
//     onCommitSent
//     onCommitAnswered
//     beforeRetry or end

import { onAbort, type CallOptions, type Clock } from "../../../../runtime/index.js";
import type { Call } from "../../../../service/internal.js";
import { ConditionAt, RANGE, type Condition, type RangeCondition } from "../../../commands.js";
import { show } from "../../../errors.js";
import { Conflicts } from "./conflicts.js";
import { KeyWaiter, NOT_WAITING } from "./load-shedding.js";
import { Locking, MAX_QUEUES } from "./locking.js";
import { RANGE_ADVICE, WARN_AFTER_ATTEMPTS, type SharedContention } from "./shared-contention.js";
import type { TransactionOrder } from "../transaction-order.js";

/**
 * A *loss* is an attempt that fails although the transaction holds its locks. After this many, the transaction must be
 * losing to plain writes, which do not queue. It then backs off to spare the servers.
 */
const HOPELESS_LOSSES = 8;
const HOPELESS_BACKOFF_MS = 50;
/**
 * Running an attempt that discovers a wait queue, and then joining that queue, takes about as long as this many turns.
 */
const TURNS_TO_LOCK = 2;

/** Whether an attempt sends its commit, or why it does not. A "doomed" commit is bound to fail. */
type CommitDecision = "send" | "shed" | "doomed" | "mustQueueFirst";

/** Decides when one transaction commits, queues and retries under contention. */
export class Contender {
  readonly #shared: SharedContention;
  readonly #order: TransactionOrder;
  readonly #beganAt: number;
  readonly #timeoutMs: number;
  /** Finds out on which keys the transaction's attempts fail. */
  readonly #conflicts = new Conflicts();
  /** Takes and releases the locks of those keys. */
  readonly #locking: Locking;
  /** Decides whether to shed the transaction. Undefined until the transaction has to wait for a key. */
  #waiter: KeyWaiter | undefined;
  #waitsForRange = false;
  /** The commit that was last passed to `onHeld`. Undefined if there was none, or if a read of a key was held since. */
  #heldCommit: Call | undefined;
  /** The first `MAX_QUEUES` keys that the last attempt wrote. Only these are checked for wait queues. */
  #writtenKeys: readonly string[] = [];
  #attemptBeganAt: number;
  #hasWarned = false;
  #isOver = false;

  constructor(shared: SharedContention, order: TransactionOrder, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#shared = shared;
    this.#order = order;
    this.#beganAt = this.#clock.now();
    this.#attemptBeganAt = this.#beganAt;
    this.#locking = new Locking(shared.queues, this.#clock);
  }

  /**
   * Called when a read, or `commit` if that is given, has to wait for an earlier call of this clerk. `keys` are those
   * on which it may be waiting, with the likeliest cause last.
   *
   * The locks are released to avoid a deadlock: the earlier call may be a transaction that needs them, or may itself
   * wait for such a transaction.
   */
  onHeld(keys: readonly string[], commit?: Call): void {
    this.#locking.release();
    this.#heldCommit = commit;

    // Find the key that causes the wait. `claim` is the transaction's place in its clerk's call order. A commit waits
    // only until the earlier calls on the key let it be sent. A read also waits for the replies to earlier writes.
    const { claim } = this.#order;
    const isRead = commit === undefined;
    const isBlocked = (key: string): boolean => !claim.isFirst(key) || (isRead && claim.followsWrite(key));
    const blockedKey = keys.findLast(isBlocked);
    if (blockedKey !== undefined) this.#waitFor(blockedKey);
  }

  /** Like `onHeld`, for a list. */
  onRangeHeld(prefix: string): void {
    this.#locking.release();
    this.#waitFor(prefix, /* isRange */ true);
  }

  onCommitAnswered(): void {
    this.#conflicts.answeredCommits++;
    this.#waiter?.onCommitAnswered();
  }

  /** Called when the transaction times out. Returns what the error should say of its contention, if it has met any. */
  onTimeout(): string | undefined {
    const wait = this.#waiter?.onTimeout();
    // The transaction is still running, so all its commits that were answered have failed.
    const { answeredCommits: failedCommits, suspect } = this.#conflicts;
    const isSlowItself = this.#attemptMs > this.#timeoutMs / 2;
    if (wait === undefined && (failedCommits === 0 || isSlowItself)) return undefined;

    const sentences: string[] = [];
    if (wait !== undefined) {
      const place = placeOf(wait.key, this.#waitsForRange);
      sentences.push(`It contended for ${place}, for which ${wait.waiters} of this Clerk's transactions waited`);
    }
    const hasLostOnRange = failedCommits > 0 && suspect?.[ConditionAt.field] === RANGE;
    if (failedCommits > 0) {
      const place = suspect === undefined ? "a key or range" : placeOf(suspect[ConditionAt.key], hasLostOnRange);
      sentences.push(`Other writers changed ${place}, so ${failedCommits} of its commits failed`);
    }
    sentences.push(hasLostOnRange ? RANGE_ADVICE : "Make fewer or quicker calls there, or raise timeoutMs");
    return sentences.join(". ");
  }

  /**
   * Records what an attempt has read (`conditions`) and written, and decides about its commit. `isStale` says that
   * the attempt is known to have read an outdated value (stale-reads.ts).
   */
  prepareCommit(
    conditions: readonly (Condition | RangeCondition)[],
    written: readonly string[],
    isStale: boolean,
  ): CommitDecision {
    if (this.#isShed) return "shed";
    this.#writtenKeys = written.slice(0, MAX_QUEUES);
    this.#locking.recordReads(conditions);

    // If an earlier call of this clerk is about to write a key that was read, the commit would fail. The retry's read
    // waits for that write.
    const doomedRead = conditions.find(([key, field]) => this.#order.claim.followsWrite(key, field === RANGE));
    if (isStale || doomedRead !== undefined) {
      this.#conflicts.recordDoomedAttempt(doomedRead);
      return "doomed";
    }
    this.#conflicts.recordReads(conditions);

    // If others queue for a written key, the transaction must join them first. One that has read nothing cannot
    // conflict, but it queues too, or it would starve the transactions that read.
    const hasAddedLocks = this.#addWantedLocks(this.#writtenKeysWithQueue());
    if (hasAddedLocks) return "mustQueueFirst";

    this.#lookForQueues();
    return "send";
  }

  /** Reports the commit to `WaitQueues`, which now and then checks whether others queue for the written keys. */
  #lookForQueues(): void {
    const isRetry = this.#conflicts.failedAttempts > 0;
    for (const key of this.#writtenKeys) {
      // The check looks for waiters that read the key. If this transaction is such a waiter, it must not find itself.
      const isReadingWaiter = this.#locking.holdsAsReader(key);
      this.#shared.queues.onCommit(key, isRetry, isReadingWaiter);
    }
  }

  /** Releases the locks before the commit's reply, so that the next waiter of another clerk can go on. */
  onCommitSent(): void {
    if (this.#locking.state !== "holding") return;
    // If a later call of this clerk waits for this transaction, it may be a transaction that takes the locks over.
    if (this.#order.hasBlockedCalls) return;

    const othersAreQueuing = this.#writtenKeysWithQueue().length > 0;
    if (othersAreQueuing) this.#locking.releaseEarly();
  }

  /** Waits until the next attempt may begin. Rejects if the wait times out or is aborted. */
  async beforeRetry({ signal }: CallOptions): Promise<void> {
    this.#onFailedAttempt();

    this.#addWantedLocks(this.#writtenKeysWithQueue());
    this.#addWantedLocks(this.#conflicts.keysToQueueFor());
    const mustLock = this.#locking.lacksLocks && this.#mayQueue;
    if (mustLock) {
      await this.#locking.acquire(this.#beganAt, signal, (key) => this.#waitFor(key));
      if (this.#locking.state === "holding") this.#waiter?.onLocked();
    }

    // Only a transaction with a timeout is ever shed, and that timeout aborts `signal`. The sleep below then rejects.
    if (this.#isShed) await untilAborted(signal as AbortSignal);

    // A transaction that has just queued for its locks has waited already. The others back off, but not longer with
    // each loss, which would favour the transactions that have waited least.
    const maxBackoffMs = this.#locking.losses < HOPELESS_LOSSES ? 1 : HOPELESS_BACKOFF_MS;
    const backoffMs = mustLock ? 0 : this.#shared.store.runtime.random.next() * maxBackoffMs;
    await this.#clock.sleep(backoffMs, signal);
    this.#attemptBeganAt = this.#clock.now();
  }

  /** Called once, when the transaction has committed or failed for good. */
  end(): void {
    this.#isOver = true;
    this.#waiter?.end();
    this.#passOnLocks();
  }

  get #clock(): Clock {
    return this.#shared.store.runtime.clock;
  }

  get #isShed(): boolean {
    return this.#waiter?.isShed === true;
  }

  get #attemptMs(): number {
    return this.#clock.now() - this.#attemptBeganAt;
  }

  #onFailedAttempt(): void {
    const conflict = this.#conflicts.lastOutdated;
    if (conflict !== undefined) {
      this.#waitFor(conflict[ConditionAt.key], conflict[ConditionAt.field] === RANGE);
    }

    this.#locking.onFailedAttempt();
    this.#conflicts.failedAttempts++;
    if (this.#order.mustGiveWay(this.#conflicts.failedAttempts)) {
      // The clerk's later transactions stop waiting for this one, and they may need its locks.
      this.#order.claim.release();
      this.#locking.release();
    }

    const isWarningDue = this.#conflicts.failedAttempts >= WARN_AFTER_ATTEMPTS && !this.#hasWarned;
    if (isWarningDue && conflict !== undefined) {
      this.#hasWarned = true;
      this.#shared.warnOfConflicts(conflict);
    }
  }

  /**
   * Gives up the locks. A clerk's transactions on a key run in order, and only the oldest one queues for the lock. So
   * if a later call of this clerk is waiting, the lock is kept for a while, for the next transaction to take over.
   */
  #passOnLocks(): void {
    if (this.#order.hasBlockedCalls) {
      // The next transaction asks for the lock only after its first attempt, which should take about as long as this
      // transaction's last.
      const keepMs = 2 * this.#attemptMs + 1;
      this.#locking.handOver(keepMs);
    } else {
      this.#locking.release();
    }
  }

  /** Records that the transaction now waits for a key, which makes it subject to load shedding. */
  #waitFor(key: string, isRange = false): void {
    // A read that the function did not await may be sent again after the transaction has ended.
    if (this.#isOver) return;

    // The `KeyWaiter` of a shed transaction ignores further waits. The flag must keep describing the same wait.
    if (!this.#isShed) this.#waitsForRange = isRange;
    this.#waiter ??= new KeyWaiter(this.#clock, this.#shared.contendedKeys, key, {
      beganAt: this.#beganAt,
      timeoutMs: this.#timeoutMs,
      followsWrite: (contendedKey) => this.#followsWrite(contendedKey),
      turnsNeeded: (contendedKey) => this.#turnsNeeded(contendedKey),
      onShed: () => this.#onShed(),
    });
    this.#waiter.waitFor(key);
  }

  /** Leaves the wait queue and the clerk's call order, so that the transactions behind this one move up. */
  #onShed(): void {
    this.#locking.cancelWait();
    if (this.#heldCommit !== undefined) this.#shared.heldCommits.cancel(this.#heldCommit);
    this.#passOnLocks();
    this.#order.claim.release();
  }

  /**
   * Whether an earlier call of this clerk is about to write the key, or in the range, that the transaction waits for.
   */
  #followsWrite(keyOrPrefix: string): boolean {
    return this.#order.claim.followsWrite(keyOrPrefix, this.#waitsForRange);
  }

  /** Estimates how many turns the transaction needs once its wait for `key` is over. */
  #turnsNeeded(key: string): number {
    // A transaction that is already in the wait queue needs only its own turn.
    if (this.#locking.state === "queuing") return 1;

    // Within its clerk, a transaction waits for earlier writes. Its commit is also held by earlier calls that only
    // read.
    const isCommitHeld = this.#heldCommit?.isHeld === true && !this.#heldCommit.isOver;
    const waitsInClerk = isCommitHeld || this.#followsWrite(key);
    if (!waitsInClerk) return NOT_WAITING;

    // If other clerks queue for the key, the transaction still has to join them afterwards.
    return this.#shared.queues.hasQueue(key) ? 1 + TURNS_TO_LOCK : 1;
  }

  /** Returns the written keys whose wait queues are known to be in use. */
  #writtenKeysWithQueue(): string[] {
    return this.#writtenKeys.filter((key) => this.#shared.queues.hasQueue(key));
  }

  /** A transaction joins no wait queue while its commit would be held, because `onHeld` would release the lock. */
  get #mayQueue(): boolean {
    if (this.#locking.state === "refused" || this.#isShed) return false;
    return this.#writtenKeys.every((key) => this.#order.claim.isFirst(key));
  }

  /**
   * Adds keys to those that are locked before the next attempt, if the transaction may queue. Returns whether any is
   * new.
   */
  #addWantedLocks(keys: readonly string[]): boolean {
    return keys.length > 0 && this.#mayQueue && this.#locking.want(keys);
  }
}

function placeOf(key: string, isPrefix: boolean): string {
  return `${isPrefix ? "the keys under" : "the key"} ${show(key)}`;
}

async function untilAborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await new Promise<void>((resolve) => onAbort(signal, resolve));
}
