// A batcher (batcher.ts) retries a request at one server after another. Each transmission is a *copy* of the request.

import type { Clock } from "../../runtime/index.js";
import type { ClientEnd, LongPoll } from "../../labrpc/internal.js";
import { Attempt } from "./failover.js";
import type { Reply } from "../messages.js";
import type { Servers } from "./servers.js";

/** A copy of a request that a pipeline has sent, possibly before its batcher began to wait for the reply. */
export interface EarlyCopy {
  /** The RPC endpoint to which the copy was sent. */
  readonly end: ClientEnd;
  readonly bytes: number;
  readonly sentAt: number;
  /** Whether it duplicates an earlier transmission. It is false the first time that its commands are sent. */
  readonly isCopy: boolean;
  readonly reply: Promise<Reply | null>;
}

/** The part of a batcher that sends copies (rpc-sender.ts). */
export interface CopySender {
  readonly clock: Clock;
  readonly isLongPoll: boolean;
  /** Whether a thin link may need longer than the attempt's timeout to send the bytes in flight. */
  readonly mayBeSlow: boolean;
  /** Stops waiting for the reply to the request in flight. */
  endAttempt(): void;
}

/**
 * One copy of a request, sent to one server, and the promise of its reply. It is a class so that its methods are
 * shared: a client may hold thousands of copies, one for each long poll.
 *
 * An endpoint with too many calls in flight keeps further long polls in a queue. It uses `isCancelled` and `setQueued`,
 * the `LongPoll` interface, to drop a queued poll that is no longer wanted, and to pause its timeout.
 */
export class Copy extends Attempt implements LongPoll {
  /** Any value that identifies the request, and that all of its copies share. It is not a key of the store. */
  readonly key: unknown;
  readonly servers: Servers;
  readonly target: number;
  /** When the copy was sent, or Infinity while it waits in the endpoint's queue. */
  sentAt: number;
  isCancelled = false;
  readonly resolve: (reply: Reply | null) => void;
  readonly reject: (error: Error) => void;
  readonly #sender: CopySender;

  constructor(sender: CopySender, servers: Servers, key: unknown, resolve: Copy["resolve"], reject: Copy["reject"]) {
    super();
    this.#sender = sender;
    this.servers = servers;
    this.key = key;
    this.target = servers.route.target;
    this.sentAt = sender.clock.now();
    this.resolve = resolve;
    this.reject = reject;
  }

  get isLongPoll(): boolean {
    return this.#sender.isLongPoll;
  }

  get mayBeSlow(): boolean {
    return this.#sender.mayBeSlow;
  }

  setQueued(isQueued: boolean): void {
    this.sentAt = isQueued ? Infinity : this.#sender.clock.now();
  }

  redirect(): void {
    if (!this.isCancelled && this.target !== this.servers.route.target) this.#sender.endAttempt();
  }

  /** Marks this copy of the request as abandoned by its batcher, and removes it from the failure detector. */
  abandon(): void {
    this.isCancelled = true;
    this.unlink();
  }
}
