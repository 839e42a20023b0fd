// Tracks whether this node's replica of the users is confirmed, which means known to be current, and lets calls wait
// for that.
//
// The users are replicated in a separate consensus group, with its own elections. So a node may apply keys while it
// cannot tell whether a user has been removed. Calls wait then (confirmed-calls.ts). The few that work without a
// majority use the last confirmed rights, and read the keys at `Confirmation.revision` at the latest.

import { onAbort, type TimerHandle } from "../runtime/index.js";
import { cancelledError, etcdError } from "./errors.js";
import { REQUEST_TIMEOUT_MS, type Replica } from "./replica.js";

const POLL_MS = 20;
/**
 * A refusal by the last confirmed rights waits this long, because an election usually ends sooner and may change the
 * verdict.
 */
const REFUSAL_DELAY_MS = 3000;
/** This many calls resume in one turn of the event loop. */
const WAKE_BATCH = 64;

interface Waiter {
  readonly deadlineMs: number;
  /** Gets true once the users are confirmed, false after the timeout, or the error that ends the wait. */
  readonly settle: (outcome: boolean | Error) => void;
}

export class Confirmation {
  readonly #replica: Replica;
  readonly #users: { isCurrent(): boolean };
  readonly #waiters = new Set<Waiter>();
  #revision = -1;
  /** The polling timer. It runs only while calls wait, or the store has a revision that no confirmation covers. */
  #timer: TimerHandle | undefined;
  #isClosed = false;

  constructor(replica: Replica, users: { isCurrent(): boolean }) {
    this.#replica = replica;
    this.#users = users;
    replica.onApplied = () => this.#follow();
    this.#follow();
  }

  /** The store's revision at the last confirmation, or -1 if there has been none since the node's start. */
  get revision(): number {
    return this.#revision;
  }

  /** Returns whether the users are confirmed now, and if so advances `revision`. */
  isConfirmed(): boolean {
    if (!this.#users.isCurrent()) return false;
    this.#revision = Math.max(this.#revision, this.#replica.store.revision);
    return true;
  }

  /**
   * Whether a decision to allow or refuse a call needs no wait: the users are confirmed, or the last confirmed rights
   * allow the call.
   */
  isFinal(isAllowed: boolean): boolean {
    return this.isConfirmed() || (isAllowed && this.#revision >= 0);
  }

  /** Waits until the users are confirmed. @throws EtcdError */
  async wait(signal: AbortSignal, timeoutMs = REQUEST_TIMEOUT_MS): Promise<void> {
    if (!(await this.#wait(signal, timeoutMs))) throw etcdError("timeout");
  }

  /**
   * Waits until a refusal is final: the users are confirmed, or `REFUSAL_DELAY_MS` has passed. @throws EtcdError if the
   * node has never confirmed its users.
   */
  async awaitFinal(signal: AbortSignal): Promise<void> {
    await (this.#revision < 0 ? this.wait(signal) : this.#wait(signal, REFUSAL_DELAY_MS));
  }

  /** Fails the waiting calls. */
  close(): void {
    this.#isClosed = true;
    this.#replica.onApplied = undefined;
    if (this.#timer !== undefined) this.#replica.runtime.clock.clearTimeout(this.#timer);
    for (const { settle } of this.#waiters) settle(etcdError("stopped"));
  }

  /** Resolves to false after the timeout. */
  #wait(signal: AbortSignal, timeoutMs: number): Promise<boolean> {
    if (this.#isClosed) return Promise.reject(etcdError("stopped"));
    if (signal.aborted) return Promise.reject(cancelledError());
    return new Promise((resolve, reject) => {
      const settle = (outcome: boolean | Error): void => {
        this.#waiters.delete(waiter);
        removeListener();
        if (outcome instanceof Error) {
          reject(outcome);
        } else {
          resolve(outcome);
        }
      };
      const waiter = { deadlineMs: this.#replica.runtime.clock.now() + timeoutMs, settle };
      const removeListener = onAbort(signal, () => settle(cancelledError()));
      this.#waiters.add(waiter);
      this.#pollIn(POLL_MS);
    });
  }

  /** Advances `revision` to the store's revision, or starts polling if the users are not confirmed now. */
  #follow(): void {
    if (this.#revision < this.#replica.store.revision && !this.isConfirmed()) this.#pollIn(POLL_MS);
  }

  #pollIn(ms: number): void {
    if (!this.#isClosed) this.#timer ??= this.#replica.runtime.clock.setTimeout(this.#poll, ms);
  }

  readonly #poll = (): void => {
    this.#timer = undefined;
    const isConfirmed = this.isConfirmed();
    const nowMs = this.#replica.runtime.clock.now();
    let woken = 0;
    for (const { deadlineMs, settle } of this.#waiters) {
      if (!isConfirmed && nowMs < deadlineMs) continue;
      if (++woken > WAKE_BATCH) return this.#pollIn(0);
      settle(isConfirmed);
    }
    if (this.#waiters.size > 0) this.#pollIn(POLL_MS);
    this.#follow();
  };
}
