// The advisory locks of one transaction, by which it takes its turn in the wait queues of keys (wait-queues.ts).
// contender.ts decides which locks the transaction wants. `Locking` acquires and releases them, in these states:
//
//   optimistic -> queuing    It wants a lock that it does not hold.
//   queuing    -> holding    It has got the last of its locks.
//   queuing    -> refused    A lock was denied or lost, or the wait was cancelled. This state is final.
//   holding    -> optimistic It has released its locks, or handed them over. It still wants them for its next attempt.
//
// In the simulator, with 16 callers, releasing a lock before the commit's reply raises the commits a second from 51 to
// 65. Handing a lock over raises them from 52 to 59 on one key, but lowers those of transfers from 191 to 152.

import { assert, KeySet, onAbort, type Clock, type TimerHandle } from "../../../../runtime/index.js";
import { RANGE, type Condition, type RangeCondition } from "../../../commands.js";
import type { AcquiredLock, WaitQueues } from "./wait-queues.js";

/** A transaction checks this many of its keys for wait queues, and joins at most this many queues. */
export const MAX_QUEUES = 16;
/** A transaction releases its locks after this time. The time doubles if it was too short for one attempt. */
const INITIAL_HOLD_MS = 1000;

interface Queuing {
  readonly name: "queuing";
  /** Cancels the wait. */
  readonly wait: AbortController;
  /** The locks that the transaction has got so far. */
  readonly locks: AcquiredLock[];
}

interface Holding {
  readonly name: "holding";
  readonly locks: AcquiredLock[];
  /** Releases the locks, in case the transaction's function hangs. */
  readonly timer: TimerHandle;
  /** Whether a whole attempt has run, and failed, under these locks. If so, the timer is long enough for an attempt. */
  hasFailedAttempt: boolean;
}

type State = { readonly name: "optimistic" } | Queuing | Holding | { readonly name: "refused" };

const NEXT_STATES: Readonly<Record<State["name"], readonly State["name"][]>> = {
  optimistic: ["queuing"],
  queuing: ["holding", "refused"],
  holding: ["optimistic"],
  refused: [],
};

const OPTIMISTIC: State = { name: "optimistic" };
const REFUSED: State = { name: "refused" };
const NONE: readonly never[] = [];

function canHaveLocks(state: State): state is Queuing | Holding {
  return state.name === "queuing" || state.name === "holding";
}

export class Locking {
  /** What the last attempt has read. */
  #reads: readonly (Condition | RangeCondition)[] = NONE;
  readonly #queues: WaitQueues;
  readonly #clock: Clock;
  #state: State = OPTIMISTIC;
  #wantedKeys: readonly string[] = NONE;
  #holdMs = INITIAL_HOLD_MS;
  #losses = 0;
  #hasReleasedEarly = false;

  constructor(queues: WaitQueues, clock: Clock) {
    this.#queues = queues;
    this.#clock = clock;
  }

  get state(): State["name"] {
    return this.#state.name;
  }

  /** How many attempts have failed although the transaction had its locks. */
  get losses(): number {
    return this.#losses;
  }

  get lacksLocks(): boolean {
    return this.#wantedKeys.length > this.#locks.length;
  }

  /**
   * Notes what an attempt has read. The transaction queues for these keys as a *reader*. For any other key it queues
   * as an *overwriter*, which writes the key without reading it.
   */
  recordReads(conditions: readonly (Condition | RangeCondition)[]): void {
    this.#reads = conditions;
  }

  holdsAsReader(key: string): boolean {
    return this.#locks.some((acquired) => acquired.key === key && acquired.isReader);
  }

  /** Adds keys to those whose locks the transaction wants. Returns whether one of them is new. */
  want(keys: readonly string[]): boolean {
    const countBefore = this.#wantedKeys.length;
    const union = new KeySet([...this.#wantedKeys, ...keys]);
    this.#wantedKeys = [...union.values()].slice(0, MAX_QUEUES);
    return this.#wantedKeys.length > countBefore;
  }

  /**
   * Takes all wanted locks anew, in the order of their keys, which rules out a deadlock. Calls `onWait` before each
   * wait, and ends in the state `holding` or `refused`. `beganAt` is the time at which the transaction began.
   */
  async acquire(beganAt: number, signal: AbortSignal | undefined, onWait: (key: string) => void): Promise<void> {
    this.release();
    const queuing: Queuing = { name: "queuing", wait: new AbortController(), locks: [] };
    this.#become(queuing);
    if (signal?.aborted === true) this.cancelWait();
    const stopListening = signal && onAbort(signal, () => this.cancelWait());

    try {
      for (const key of this.#wantedKeys.toSorted()) {
        let acquired = this.#inherit(key, beganAt);
        if (acquired === null) {
          onWait(key);
          acquired = await this.#queues.lock(key, this.#hasRead(key), queuing.wait.signal);
        }
        if (acquired === null) {
          this.release();
          return this.#become(REFUSED);
        }
        queuing.locks.push(acquired);
      }
    } finally {
      stopListening?.();
    }

    const timer = this.#clock.setTimeout(() => this.#onHoldTimeout(), this.#holdMs);
    this.#become({ name: "holding", locks: queuing.locks, timer, hasFailedAttempt: false });
  }

  /** Makes a pending `acquire` end in the state `refused`. */
  cancelWait(): void {
    if (this.#state.name === "queuing") this.#state.wait.abort();
  }

  onFailedAttempt(): void {
    if (this.#state.name !== "holding") return;
    this.#state.hasFailedAttempt = true;
    this.#losses++;
  }

  /**
   * Releases the locks that the transaction has. From `holding`, that leads to `optimistic`.
   *
   * A read that the transaction's function did not await can also cause a release in the state `queuing`. The state
   * then stays, and `acquire` goes on with the remaining locks. It ends in `holding`, although `lacksLocks` may be
   * true.
   */
  release(): void {
    const state = this.#state;
    if (!canHaveLocks(state)) return;
    if (state.name === "holding") {
      this.#clock.clearTimeout(state.timer);
      this.#become(OPTIMISTIC);
    }
    for (const { lock } of state.locks.splice(0)) void lock.release();
  }

  /**
   * Releases the locks without waiting for the commit's reply, which saves the next waiter a round trip. If the commit
   * fails, the transaction has lost its place in the wait queue, so it releases early only once.
   */
  releaseEarly(): void {
    if (this.#hasReleasedEarly) return;
    this.#hasReleasedEarly = true;
    this.release();
  }

  /** Like `release`, but a single lock is kept for up to `keepMs`, for the clerk's next transaction. */
  handOver(keepMs: number): void {
    const state = this.#state;
    if (canHaveLocks(state) && state.locks.length === 1) {
      this.#queues.handOver(state.locks.pop() as AcquiredLock, Math.min(keepMs, INITIAL_HOLD_MS));
    }
    this.release();
  }

  get #locks(): readonly AcquiredLock[] {
    return canHaveLocks(this.#state) ? this.#state.locks : NONE;
  }

  #hasRead(key: string): boolean {
    // The condition of a listed range has the marker `RANGE`, and begins with a prefix instead of a key.
    return this.#reads.some(([keyOrPrefix, marker]) =>
      marker === RANGE ? key.startsWith(keyOrPrefix) : key === keyOrPrefix,
    );
  }

  #become(next: State): void {
    const { name } = this.#state;
    assert(NEXT_STATES[name].includes(next.name), () => `a transaction's locking went from ${name} to ${next.name}`);
    this.#state = next;
  }

  /**
   * Returns the lock that an earlier transaction of this clerk has handed over, if this one may use it. Otherwise it
   * releases that lock and returns null.
   */
  #inherit(key: string, beganAt: number): AcquiredLock | null {
    const acquired = this.#queues.takeOver(key);
    if (acquired === undefined) return null;

    // A reader cannot use an overwriter's lock, for which the other clerks would not queue.
    const isRightKind = acquired.isReader || !this.#hasRead(key);
    // Handovers are only for single locks, as in `handOver`. If it wants several, a transaction must queue.
    const isOnlyLock = this.#wantedKeys.length === 1;
    // A transaction that began after the lock was acquired must queue, or one busy clerk could keep the lock forever.
    const isOldEnough = beganAt < acquired.acquiredAt;
    if (isRightKind && isOnlyLock && isOldEnough) return acquired;

    void acquired.lock.release();
    return null;
  }

  #onHoldTimeout(): void {
    const state = this.#state;
    assert(state.name === "holding", "the timer of a transaction's locks has outlived them");
    if (!state.hasFailedAttempt) this.#holdMs *= 2;
    this.release();
  }
}
