// Orders a `Clerk.transaction` among the other calls of its Clerk. The transaction has a *claim*: a reserved position
// in the Clerk's call order, to which it adds each key that it uses.

import type { Clock, TimerHandle } from "../../../runtime/index.js";
import type { Claim } from "../../../service/internal.js";
import { isIncrement, isRangeDelete, type Write } from "./write-buffer.js";

/**
 * A clerk's later calls wait at most this long for a transaction whose function awaits something other than its own
 * reads.
 */
const MAX_IDLE_MS = 100;
/**
 * A clerk's later calls stop waiting for a transaction after this many failed attempts, because other clients' plain
 * writes can make it fail forever.
 */
const MAX_FAILED_ATTEMPTS = 8;

/**
 * Keeps a transaction's position among the calls of its clerk, across its attempts. From the moment at which its
 * function uses a key, later writes to that key wait for the transaction. The function may itself be waiting for such a
 * write, so the transaction gives up its position if the function stays idle. It also does so if it keeps failing.
 */
export class TransactionOrder {
  readonly claim: Claim;
  readonly #clock: Clock;
  /** Whether the transaction's function is running. */
  #isInBody = false;
  #readsInFlight = 0;
  #idleSince = 0;
  #hasBlockedCalls = false;
  #timer: TimerHandle | undefined;

  /** `makeClaim` reserves the position. The claim calls `onBlocking` when a later call has to wait for it. */
  constructor(clock: Clock, makeClaim: (onBlocking: () => void) => Claim) {
    this.#clock = clock;
    this.claim = makeClaim(() => {
      this.#hasBlockedCalls = true;
      this.#startIdleTimer();
    });
  }

  /** Whether a later call has had to wait for this transaction. */
  get hasBlockedCalls(): boolean {
    return this.#hasBlockedCalls;
  }

  enterBody(): void {
    this.#isInBody = true;
    this.#onProgress();
  }

  leaveBody(): void {
    this.#isInBody = false;
  }

  /** Notes a read that has been started, of a key or with `isPrefix` of the keys under it. Returns `result`. */
  trackRead<T>(key: string, isPrefix: boolean, result: Promise<T>): Promise<T> {
    if (isPrefix) {
      this.claim.addPrefix(key, /* isWrite: */ false);
    } else {
      this.claim.add(key, /* isWrite: */ false);
    }
    this.#readsInFlight++;
    result.then(this.#onRead, this.#onRead);
    return result;
  }

  /** Notes a buffered write, so that later calls on its key or prefix wait for the transaction. */
  trackWrite(keyOrPrefix: string, write: Write): void {
    if (isIncrement(write)) {
      this.claim.addIncrement(keyOrPrefix);
    } else if (isRangeDelete(write)) {
      this.claim.addPrefix(keyOrPrefix, /* isWrite: */ true);
    } else {
      this.claim.add(keyOrPrefix, /* isWrite: */ true);
    }
  }

  /** Whether the transaction has failed too often to go on blocking later calls, and has yet to release its claim. */
  mustGiveWay(failedAttempts: number): boolean {
    return failedAttempts >= MAX_FAILED_ATTEMPTS && this.#hasBlockedCalls && this.claim.position !== undefined;
  }

  end(): void {
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.claim.release();
  }

  readonly #onRead = (): void => {
    this.#readsInFlight--;
    this.#onProgress();
  };

  #onProgress(): void {
    this.#idleSince = this.#clock.now();
    this.#startIdleTimer();
  }

  get #isIdle(): boolean {
    return this.#isInBody && this.#readsInFlight === 0;
  }

  /** Starts the idle timer, but only if a later call is waiting. Most transactions block no call and need no timer. */
  #startIdleTimer(): void {
    if (!this.#hasBlockedCalls || !this.#isIdle || this.#timer !== undefined) return;
    const since = this.#idleSince;
    const check = (): void => {
      this.#timer = undefined;
      if (this.#isIdle && this.#idleSince === since) {
        this.claim.release();
      } else {
        this.#startIdleTimer();
      }
    };
    this.#timer = this.#clock.setTimeout(check, Math.max(0, since + MAX_IDLE_MS - this.#clock.now()));
  }
}
