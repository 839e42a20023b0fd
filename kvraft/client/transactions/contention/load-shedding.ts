// Deadline-aware load shedding for the transactions of one clerk that wait for a key.
//
// Transactions take turns on a key, first in, first out. A *turn* lasts from reaching the head of the key's queue to
// the reply to the commit. If transactions arrive faster than they commit, each one reaches the head just before its
// timeout and wastes its turn, so that almost none commits.
//
// Therefore a key counts as *overloaded* once a transaction has timed out in its turn. A waiter for such a key is
// *shed* when it has too little time left for a turn: it leaves the queue, sends no further commit, and fails at its
// timeout. The transactions that do commit keep their order.
//
// In the simulator, under twice the load that a key can take, 96 transactions a second commit this way, and none
// without it.
//
// contender.ts creates a `KeyWaiter` for each transaction that has to wait. A key's waiters share a `ContendedKey`
// (contended-keys.ts), which estimates how long a turn takes.

import type { Clock, TimerHandle } from "../../../../runtime/index.js";
import type { ContendedKey, ContendedKeys } from "./contended-keys.js";

/**
 * A key counts as overloaded for at least this long after the timeout of a transaction that had its turn or was shed.
 */
const MIN_OVERLOAD_MS = 1000;
/**
 * A waiter's *reserve* is the time that it must have left in order not to be shed. The reserve is at most this share of
 * its timeout. Otherwise too high an estimate would shed every waiter, and no new sample would correct it.
 */
const MAX_RESERVE_SHARE = 3 / 4;
const TIMER_RESOLUTION_MS = 1;

/** The result of `turnsNeeded` for a transaction that is not waiting, and so has the turn now. */
export const NOT_WAITING = 0;

/** The transaction of a `KeyWaiter`. */
export interface WaitingTransaction {
  readonly beganAt: number;
  /** Infinity if the transaction has no timeout. */
  readonly timeoutMs: number;
  /** Returns whether the transaction waits for an earlier write of its clerk. */
  followsWrite(key: string): boolean;
  /** Returns the time that the transaction will need once its wait is over, measured in turns, or `NOT_WAITING`. */
  turnsNeeded(key: string): number;
  onShed(): void;
}

/** The state of a transaction's wait at its timeout. */
export interface WaitReport {
  readonly key: string;
  /**
   * How many of the clerk's transactions waited for the key, this one included. They are counted when the wait begins
   * and at the timeout, and this is the larger count.
   */
  readonly waiters: number;
}

/** A transaction that has had to wait for a key. If it waits for several keys, the latest one counts. */
export class KeyWaiter {
  isShed = false;
  readonly #clock: Clock;
  readonly #keys: ContendedKeys;
  readonly #transaction: WaitingTransaction;
  readonly #deadline: number;
  #contended: ContendedKey;
  /** The key's count of waiters when this transaction began to wait for it. */
  #waitersAtJoin = 0;
  /** The earliest time at which this transaction's turn can have begun. */
  #readyAt = 0;
  #timer: TimerHandle | undefined;

  constructor(clock: Clock, keys: ContendedKeys, key: string, transaction: WaitingTransaction) {
    this.#clock = clock;
    this.#keys = keys;
    this.#transaction = transaction;
    this.#deadline = transaction.beganAt + transaction.timeoutMs;
    this.#contended = this.#join(key);
  }

  /** Notes that the transaction waits for `key` now, and sheds it if or when too little time is left. */
  waitFor(key: string): void {
    if (this.isShed) return;
    if (key !== this.#contended.key) {
      this.#keys.leave(this.#contended, this.#clock.now());
      this.#contended = this.#join(key);
    }
    // Even the first check runs from a timer, so the transaction is never shed while it is still setting up its wait.
    if (this.#deadline !== Infinity) this.#scheduleCheck(0);
  }

  get turnSoFarMs(): number {
    return this.#clock.now() - Math.max(this.#readyAt, this.#contended.turnBeganAt);
  }

  onLocked(): void {
    this.#readyAt = this.#clock.now();
  }

  onCommitAnswered(): void {
    this.#contended.addSample(this.turnSoFarMs);
    this.#contended.turnBeganAt = this.#clock.now();
  }

  /**
   * Called when the transaction times out. Returns a report of its wait, or undefined if the wait is not to blame,
   * because the transaction's own turn took most of its time.
   */
  onTimeout(): WaitReport | undefined {
    const isInTurn = !this.isShed && this.#transaction.turnsNeeded(this.#contended.key) === NOT_WAITING;

    // A timeout in a turn has wasted that turn, and a shed waiter shows that the overload lasts. A waiter that times
    // out in the queue has cost the others nothing.
    if (isInTurn || this.isShed) this.#markOverloaded();

    if (isInTurn) {
      this.#raiseEstimate();
      if (this.turnSoFarMs > this.#transaction.timeoutMs / 2) return undefined;
    }
    return { key: this.#contended.key, waiters: Math.max(this.#contended.waiters, this.#waitersAtJoin) };
  }

  #markOverloaded(): void {
    this.#contended.overloadedUntil = this.#clock.now() + Math.max(this.#transaction.timeoutMs, MIN_OVERLOAD_MS);
  }

  /**
   * A turn that ends in a timeout cannot be measured. If all turns ended so, too low an estimate would never be
   * corrected. So such a turn counts as a sample of twice the estimate.
   *
   * A turn that was shorter than the estimate does not count. When many waiters time out together, each has the turn
   * for an instant, which says nothing about how long a turn takes.
   */
  #raiseEstimate(): void {
    const contended = this.#contended;
    if (this.turnSoFarMs > contended.turnMs) {
      contended.addSample(Math.min(2 * contended.turnMs, this.#transaction.timeoutMs));
    }
  }

  end(): void {
    const now = this.#clock.now();
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    // If no earlier write of the clerk was ahead of this transaction, the turn of the clerk's next waiter begins now.
    if (!this.isShed && !this.#transaction.followsWrite(this.#contended.key)) this.#contended.turnBeganAt = now;
    this.#keys.leave(this.#contended, now);
  }

  #join(key: string): ContendedKey {
    const contended = this.#keys.join(key);
    this.#waitersAtJoin = contended.waiters;
    this.#readyAt = this.#clock.now();
    return contended;
  }

  #scheduleCheck(ms: number): void {
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.#timer = this.#clock.setTimeout(() => this.#shedIfTooLate(), ms);
  }

  /**
   * Sheds the waiter if its time has shrunk to its reserve and the key is overloaded. If the key is not overloaded at
   * that point, the waiter keeps its place, and is not checked again until it begins another wait.
   */
  #shedIfTooLate(): void {
    const contended = this.#contended;
    const now = this.#clock.now();
    const leftMs = this.#deadline - now;
    const turns = this.#transaction.turnsNeeded(contended.key);
    if (turns === NOT_WAITING) return;

    const reserveMs = Math.min(turns * contended.turnMs, MAX_RESERVE_SHARE * this.#transaction.timeoutMs);
    if (leftMs > reserveMs + TIMER_RESOLUTION_MS) {
      // The next check is due when only the reserve is left. But the estimate changes during the wait, so a long wait
      // is checked again halfway.
      const untilReserveMs = leftMs - reserveMs;
      const delayMs = Math.min(untilReserveMs, leftMs / 2);
      this.#scheduleCheck(Math.max(TIMER_RESOLUTION_MS, delayMs));
    } else if (now < contended.overloadedUntil) {
      this.isShed = true;
      this.#transaction.onShed();
    }
  }
}
