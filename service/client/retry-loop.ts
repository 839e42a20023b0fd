// Makes the attempts of a batcher's request (batcher.ts), at one server after another. After each *round*, in which
// every server has been tried, the loop backs off exponentially.
//
// A request is finished when a leader has replied, or when all of its calls have been cancelled. The loop never gives
// up by itself, because a slow server is not a dead one: only a call's own deadline ends that wait.
//
// An attempt goes on in command-sender.ts for commands, and in query-sender.ts for queries.

import pRetry from "p-retry";

import { Backoff } from "../../runtime/index.js";
import type { BatcherOptions } from "./batcher-options.js";
import { bytesOf, fail } from "./call.js";
import { hasEnded, isLarge, type Request } from "./request.js";
import type { RpcSender } from "./rpc-sender.js";
import { WaitingTimer } from "./waiting-timer.js";

/** The bounds of the backoff after a round in which no server accepted the request. */
const INITIAL_BACKOFF_MS = 5;
const MAX_BACKOFF_MS = 100;

/** An attempt throws this to make p-retry try again. One instance is enough, because it never reaches a caller. */
const NO_REPLY = new Error("no server has replied yet");

export interface Sender {
  /**
   * Makes one attempt. Resolves to true if the request is finished, and to false if another server must be tried. If it
   * rejects, the request's calls fail with that error.
   */
  attempt(request: Request): Promise<boolean>;
}

export class RetryLoop {
  /** The current request. A finished one stays here until the next one begins, or the batcher is idle. */
  request: Request | undefined;

  readonly #sender: Sender;
  readonly #rpc: RpcSender;
  readonly #options: BatcherOptions;
  readonly #onFinished: () => void;
  readonly #backoff: Backoff;
  /** Resolves the current backoff early. It is defined only during a backoff. */
  #endBackoff: (() => void) | undefined;
  /** Defined only if the user has set the option `onWaiting`. */
  readonly #waitingTimer: WaitingTimer | undefined;

  constructor(sender: Sender, rpc: RpcSender, options: BatcherOptions, onFinished: () => void) {
    this.#sender = sender;
    this.#rpc = rpc;
    this.#options = options;
    this.#onFinished = onFinished;
    this.#backoff = new Backoff(options.random, INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
    this.#waitingTimer = options.onWaiting === undefined ? undefined : new WaitingTimer(options, rpc.isLongPoll);
  }

  /**
   * Makes attempts until the request is finished, and then calls `onFinished`. Most requests succeed at once, so the
   * first attempt avoids the allocations of p-retry and of an async function.
   */
  run(request: Request): void {
    this.request = request;
    this.#backoff.reset();
    this.#rpc.beginRequest(bytesOf(request.calls));
    this.#waitingTimer?.beginRequest();

    Promise.resolve(this.#attempt(request)).then(this.#afterFirstAttempt, this.#failRequest);
  }

  #attempt(request: Request): Promise<boolean> | true {
    return hasEnded(request) || this.#sender.attempt(request);
  }

  readonly #afterFirstAttempt = (isFinished: boolean): void => {
    if (isFinished) {
      this.#onFinished();
    } else {
      this.#retry(this.request as Request).then(this.#onFinished, this.#failRequest);
    }
  };

  async #retry(request: Request): Promise<void> {
    const tryAgain = async (): Promise<void> => {
      // A cancelled long poll is not a server failure, so stay on this server.
      if (this.#rpc.isLongPoll && hasEnded(request)) return;

      const isRoundOver = this.#rpc.switchServer(isLarge(request));
      await this.#waitIfNeeded(isRoundOver && !hasEnded(request));

      const isFinished = await this.#attempt(request);
      if (!isFinished) throw NO_REPLY;
    };
    // Disable p-retry's own delay, which would use a real timer instead of the runtime's clock.
    await pRetry(tryAgain, { retries: Infinity, minTimeout: 0, shouldRetry: ({ error }) => error === NO_REPLY });
  }

  /** Backs off if the round is over. A long poll may also have to wait within a round. */
  async #waitIfNeeded(isRoundOver: boolean): Promise<void> {
    // Many long polls fail together, so their retries are paced. `admit` returns a promise if this one must wait.
    const pacerDelay = this.#rpc.isLongPoll ? this.#options.pollRetries.admit() : null;
    if (pacerDelay !== null) return this.#waitInterruptibly(pacerDelay);
    if (!isRoundOver) return;

    this.#rpc.beginRound();
    await this.#waitInterruptibly(this.#options.clock.sleep(this.#backoff.next()));
  }

  async #waitInterruptibly(delay: Promise<void>): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#endBackoff = resolve;
      void delay.then(resolve);
    });
    this.#endBackoff = undefined;
  }

  readonly #failRequest = (error: Error): void => {
    for (const call of (this.request as Request).calls) fail(call, error);
    this.#onFinished();
  };

  /** Stops waiting for the reply to a request whose calls have all been cancelled, so that the next one can begin. */
  abandonIfEnded(): void {
    if (this.request === undefined || !hasEnded(this.request)) return;
    this.#endBackoff?.();
    this.#rpc.giveUp();
  }

  onIdle(): void {
    this.request = undefined;
    this.#waitingTimer?.onIdle();
    this.#rpc.onIdle();
  }

  close(): void {
    this.#rpc.close();
    this.#waitingTimer?.close();
  }
}
