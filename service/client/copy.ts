import type { Clock } from "../../runtime/index.js";
import type { ClientEnd, LongPoll } from "../../labrpc/index.js";
import { Attempt, type Failover } from "./failover.js";
import type { LastReplies } from "./last-replies.js";
import type { Reply } from "../messages.js";
import type { Route } from "./route.js";

/** What a client knows about the servers of a service. */
export interface Servers {
  readonly ends: readonly ClientEnd[];
  readonly route: Route;
  readonly failover: Failover;
  readonly lastReplies: LastReplies;
  /** About how long the quickest answers take of late. */
  quickestMs: number;
  /** The highest state machine version that the servers have reported as in force. */
  rules: number;
}

/** The lane that sends a copy. */
export interface CopySender {
  readonly clock: Clock;
  readonly isLongPoll: boolean;
  /** Ends the wait for the reply to its open copy. */
  giveUp(): void;
}

/** One copy of a request, sent to one server. It has no closures, because thousands of long polls each hold one. */
export class Copy extends Attempt implements LongPoll {
  /** The same for all copies of a request. */
  readonly key: unknown;
  readonly servers: Servers;
  readonly target: number;
  /** Infinity while the end keeps it in its queue. */
  askedAt: number;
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
    this.askedAt = sender.clock.now();
    this.resolve = resolve;
    this.reject = reject;
  }

  get isLongPoll(): boolean {
    return this.#sender.isLongPoll;
  }

  setQueued(isQueued: boolean): void {
    this.askedAt = isQueued ? Infinity : this.#sender.clock.now();
  }

  redirect(): void {
    if (!this.isCancelled && this.target !== this.servers.route.target) this.#sender.giveUp();
  }

  /** The sender no longer waits for this copy. */
  end(): void {
    this.isCancelled = true;
    this.unlink();
  }
}
