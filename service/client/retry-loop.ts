// Retries a batcher's request (batcher.ts) at one server after another, until a leader replies or all of the request's
// calls are cancelled. route.ts chooses the servers. After each *round*, in which every server has been tried, the loop
// backs off exponentially. Each attempt leaves through rpc-sender.ts.

import pRetry from "p-retry";

import { Backoff } from "../../runtime/index.js";
import type { BatcherOptions } from "./batcher-options.js";
import { hasEnded, isLarge, type Request } from "./request.js";
import type { RpcSender } from "./rpc-sender.js";

/** The bounds of the backoff after a round in which no server accepted the request. */
const INITIAL_BACKOFF_MS = 5;
const MAX_BACKOFF_MS = 100;

/** An attempt throws this to make p-retry try again. One instance is enough, because it never reaches a caller. */
const NO_REPLY = new Error("no server has replied yet");

export class RetryLoop {
  readonly #options: BatcherOptions;
  readonly #sender: RpcSender;
  readonly #backoff: Backoff;
  /** Counts this round's failed attempts at a server that another batcher had already left. See `tryNextServer`. */
  #failuresAfterSwitch = 0;
  /** Resolves the current backoff early. It is defined only during a backoff. */
  #endBackoff: (() => void) | undefined;

  constructor(options: BatcherOptions, sender: RpcSender) {
    this.#options = options;
    this.#sender = sender;
    this.#backoff = new Backoff(options.random, INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
  }

  /** Starts the first round for a new request. */
  beginRequest(): void {
    this.#options.servers.route.begin();
    this.#backoff.reset();
    this.#failuresAfterSwitch = 0;
  }

  /**
   * Retries a request whose first attempt has failed. `attempt` makes one more, and yields whether the request is
   * finished. Each attempt has the same sequence numbers, so the servers apply its commands only once.
   */
  async run(request: Request, attempt: () => Promise<boolean> | boolean): Promise<void> {
    const retry = async (): Promise<void> => {
      // A cancelled long poll is not a server failure, so stay on this server.
      if (this.#sender.isLongPoll && hasEnded(request)) return;

      const hasTriedAll = this.tryNextServer(request);
      await this.#waitIfNeeded(hasTriedAll && !hasEnded(request));

      const isFinished = await attempt();
      if (!isFinished) throw NO_REPLY;
    };
    // Disable p-retry's own delay, which would use a real timer instead of the runtime's clock.
    await pRetry(retry, { retries: Infinity, minTimeout: 0, shouldRetry: ({ error }) => error === NO_REPLY });
  }

  /** Routes away from the server whose attempt failed. Returns whether the round is over. */
  tryNextServer(request: Request): boolean {
    const { ends, route } = this.#options.servers;

    // A copy to another server would take half of a thin link. The failure detector still finds a new leader.
    if (this.#sender.wasOnlySlow) return true;

    // `moveOn` follows the leader hint, or else takes an untried server. It returns true if there was none left. A
    // large request may go back to a hinted server that has timed out, because it may only have been slow to arrive.
    if (route.target === this.#sender.lastTarget) return route.moveOn(this.#sender.leaderHint, isLarge(request));

    // All batchers of a pool share the route, and another batcher has already switched servers. It may not have found
    // the leader either, so back off after as many failures as there are servers.
    this.#failuresAfterSwitch++;
    return this.#failuresAfterSwitch >= ends.length;
  }

  interruptBackoff(): void {
    this.#endBackoff?.();
  }

  /** Backs off if the round is over. A long poll may also have to wait within a round. */
  async #waitIfNeeded(isRoundOver: boolean): Promise<void> {
    // Many long polls fail together, so their retries are paced. `admit` returns a promise if this one must wait.
    const pacerDelay = this.#sender.isLongPoll ? this.#options.pollRetries.admit() : null;
    if (pacerDelay !== null) return this.#waitInterruptibly(pacerDelay);
    if (!isRoundOver) return;

    this.#failuresAfterSwitch = 0;
    await this.#waitInterruptibly(this.#options.clock.sleep(this.#backoff.next()));
  }

  async #waitInterruptibly(delay: Promise<void>): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#endBackoff = resolve;
      void delay.then(resolve);
    });
    this.#endBackoff = undefined;
  }
}
