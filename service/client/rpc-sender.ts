// Sends the RPCs of one batcher (batcher.ts) to the presumed leader, one at a time.
//
// An *attempt* sends one *copy* of a request, and waits until the reply arrives or a timeout expires. A copy can
// outlive its attempt, so a successful reply is accepted from any copy of the same request. For example, if a slow link
// takes 1.5 s, the first attempt times out after 1 s, and the reply to its copy finishes the second attempt.
//
// The RPC travels through labrpc/call.ts or TCP, and arrives in service/server/handlers.ts. A reply is an array
// whose first element is its status. It goes back to command-sender.ts or query-sender.ts, which ends the calls.

import { Internal, MIN_BYTES_PER_MS, type Clock, type TimerHandle } from "../../runtime/index.js";
import { slowLinkOf, type CallHint, type ClientEnd } from "../../labrpc/internal.js";
import { voteResult } from "../../consensus/index.js";
import { ATTEMPT_TIMEOUT_MS, AttemptTimeout } from "./attempt-timeout.js";
import type { BatcherOptions, BatcherView } from "./batcher-options.js";
import { Copy, type CopySender, type EarlyCopy } from "./copy.js";
import type { RequestKind } from "./stall-detector.js";
import { StateMachineError } from "../errors.js";
import { DenialAt, DeniedReplyAt, NotLeaderReplyAt, ReplyAt, Status, StoppedReplyAt, type Reply } from "../messages.js";

export class RpcSender implements CopySender {
  readonly clock: Clock;
  readonly isLongPoll: boolean;
  readonly #batcher: BatcherView;
  readonly #requestKind: RequestKind;
  readonly #options: BatcherOptions;
  readonly #timeout: AttemptTimeout;
  #timer: TimerHandle | undefined;
  /** The size of the current request, or 0 if there is none. */
  #requestBytes = 0;
  /** The copy of the current attempt, or null between attempts. */
  #inFlight: Copy | null = null;
  /** A successful reply that arrived after its attempt had ended. The next attempt uses it if it has the same key. */
  #lateReply: { readonly key: unknown; readonly reply: Reply } | null = null;
  /** The ids of the servers whose state machine has stopped. Each maps to true, as a vote for `voteResult`. */
  readonly #stoppedServers = new Map<number, boolean>();

  /** The index of the endpoint that got the last attempt. */
  #lastTarget = 0;
  /** The id of the leader that the reply to the last attempt has named, or null. */
  #leaderHint: number | null = null;
  /** Whether the last attempt got no reply, although its server is alive, and a thin link may be the reason. */
  #wasOnlySlow = false;
  /** Counts this round's failed attempts at a server that another batcher had already left. */
  #failuresAfterSwitch = 0;

  constructor(batcher: BatcherView, options: BatcherOptions) {
    this.clock = options.clock;
    this.isLongPoll = batcher.kind === "longPoll";
    this.#requestKind = batcher.kind === "command" ? "command" : "query";
    this.#batcher = batcher;
    this.#options = options;
    this.#timeout = new AttemptTimeout(this.isLongPoll);
  }

  get isAwaitingReply(): boolean {
    return this.#inFlight !== null;
  }

  get mayBeSlow(): boolean {
    return this.#transferMs > ATTEMPT_TIMEOUT_MS;
  }

  /** The time that the thinnest link needs for the current request, and for those that may be ahead of it. */
  get #transferMs(): number {
    return this.isLongPoll ? 0 : this.#options.window.currentBytes / MIN_BYTES_PER_MS;
  }

  #setRequestBytes(bytes: number): void {
    if (this.isLongPoll) return;
    this.#options.window.currentBytes += bytes - this.#requestBytes;
    this.#requestBytes = bytes;
  }

  beginRequest(bytes: number): void {
    this.#options.servers.route.begin();
    this.beginRound();
    this.#setRequestBytes(bytes);
    this.#timeout.beginRequest(this.#options.servers);
  }

  beginRound(): void {
    this.#failuresAfterSwitch = 0;
  }

  /** Routes away from the server whose attempt failed. Returns whether every server has been tried in this round. */
  switchServer(isRequestLarge: boolean): boolean {
    const { ends, route } = this.#options.servers;

    // A copy to another server would take half of a thin link. The failure detector still finds a new leader.
    if (this.#wasOnlySlow) return true;

    // `moveOn` follows the leader hint, or else takes an untried server. It returns true if there was none left. A
    // large request may go back to a hinted server that has timed out, because it may only have been slow to arrive.
    if (route.target === this.#lastTarget) return route.moveOn(this.#leaderHint, isRequestLarge);

    // All batchers of a pool share the route, and another batcher has already switched servers. It may not have found
    // the leader either, so back off after as many failures as there are servers.
    this.#failuresAfterSwitch++;
    return this.#failuresAfterSwitch >= ends.length;
  }

  onIdle(): void {
    this.#setRequestBytes(0);
    this.#lateReply = null;
  }

  /** Ends the current attempt, if there is one, as if it had timed out. */
  endAttempt(): void {
    this.#finishAttempt(null);
  }

  /** Ends the current attempt of a request that will not be sent again. */
  giveUp(): void {
    this.#options.servers.lastReplies.stalls.onGivenUp(this.#requestKind);
    this.endAttempt();
  }

  close(): void {
    if (this.#timer !== undefined) this.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /**
   * Makes one attempt, and resolves to its reply, or to null if none arrives in time. All copies of a request have the
   * same `key`. If the pipeline has already sent a copy (`early`), the attempt only waits for that copy's reply.
   *
   * It allocates as few closures as possible, because every call passes here and may wait for a long time.
   */
  send(method: string, args: unknown, key: unknown = args, early?: EarlyCopy): Promise<Reply | null> {
    const late = this.#lateReply;
    this.#lateReply = null;
    if (late !== null && late.key === key) return Promise.resolve(late.reply);

    const { servers } = this.#options;
    this.#lastTarget = servers.route.target;
    this.#leaderHint = null;
    this.#wasOnlySlow = false;
    // A long poll's timeout may exceed the estimate. `#onTimer` then sets the timer again for the rest of the time.
    this.#timer ??= this.clock.setTimeout(this.#onTimer, this.#timeout.estimateMs);

    return new Promise((resolve, reject) => {
      // A `Copy` holds the state of the wait, so the attempt needs one even if the pipeline did the sending.
      const copy = new Copy(this, servers, key, resolve, reject);
      this.#beginAttempt(copy);

      const replied = early?.reply ?? this.#transmit(copy, method, args);
      this.#listenForReply(copy, replied, early);
    });
  }

  /** This is a method of its own so that its closures do not keep the arguments of `send` alive during the wait. */
  #listenForReply(copy: Copy, replied: Promise<Reply | null>, early: EarlyCopy | undefined): void {
    replied.then(
      (reply) => this.#onReply(copy, reply, (early ?? copy).sentAt),
      (error: Error) => this.#onError(copy, error),
    );
  }

  #beginAttempt(copy: Copy): void {
    const { servers, target, sentAt } = copy;
    this.#inFlight?.abandon();
    this.#inFlight = copy;

    // Record the wait, so that a timeout error can say which server has been silent, and since when. A healthy server
    // holds a long poll, so no result is due for one yet.
    servers.lastReplies.onSent(target, sentAt);
    if (!this.isLongPoll) servers.lastReplies.stalls.onResultDue(this.#requestKind, target, sentAt);

    // The failure detector ends the attempt early if it finds that another server has become the leader.
    servers.failover.add(copy, sentAt);
  }

  #transmit(copy: Copy, method: string, args: unknown): Promise<Reply | null> {
    let scheduling: CallHint | undefined;
    if (this.isLongPoll) {
      // An endpoint that has too many calls in flight queues a long poll. It gets the copy as a handle, through which
      // it pauses the attempt's timeout, and sees whether the poll has been cancelled meanwhile.
      scheduling = copy;
    } else if (this.#batcher.kind === "urgent") {
      scheduling = "urgent";
    }

    const endpoint = copy.servers.ends[copy.target] as ClientEnd;
    return endpoint.call<Reply>(method, args, scheduling);
  }

  #onError(copy: Copy, error: Error): void {
    if (this.#inFlight !== copy) return;
    this.#inFlight = null;
    copy.abandon();
    copy.reject(error);
  }

  /** Handles the reply to one copy, or its loss (null). */
  #onReply(copy: Copy, reply: Reply | null, sentAt: number): void {
    const { key, target, servers } = copy;
    const nowMs = this.clock.now();
    this.#recordForTimeoutErrors(copy, reply, nowMs);

    if (saysServiceIsSharded(reply)) {
      // If the router takes the calls, the batcher gives up their request, which also ends this attempt.
      const hasRouterTakenCalls = this.#options.redirect(this.#batcher);
      if (hasRouterTakenCalls) return;
    }

    if (reply !== null) updateRoute(copy, reply);
    const isOk = reply?.[0] === Status.ok;
    if (isOk) this.#timeout.onReply(nowMs - sentAt, this.#options.servers);

    const answersCurrentAttempt = this.#inFlight === copy || (isOk && this.#inFlight?.key === key);
    if (answersCurrentAttempt) {
      this.#finishAttempt(reply);
    } else if (isOk && this.#batcher.hasRequest) {
      this.#lateReply = { key, reply };
    }

    if (reply !== null) servers.failover.onReply(target, reply, nowMs);
  }

  /** Records what the server said, so that the error of a call that times out can tell why (last-replies.ts). */
  #recordForTimeoutErrors(copy: Copy, reply: Reply | null, nowMs: number): void {
    const { lastReplies } = copy.servers;
    lastReplies.onReply(copy.target, reply);
    if (reply?.[0] === Status.ok || reply?.[0] === Status.denied) {
      lastReplies.stalls.onResult(this.#requestKind);
    } else if (this.#inFlight === copy) {
      lastReplies.stalls.onResultDue(this.#requestKind, copy.target, nowMs);
    }
  }

  #finishAttempt(reply: Reply | null): void {
    const copy = this.#inFlight;
    this.#inFlight = null;
    copy?.abandon();
    if (reply === null && copy !== null) this.#wasOnlySlow = this.#seemsOnlySlow(copy);

    if (reply?.[0] === Status.notLeader) this.#leaderHint = reply[NotLeaderReplyAt.leader];
    const stopError = reply === null ? null : this.#tallyStoppedServers(reply);
    if (stopError === null) {
      copy?.resolve(reply);
    } else {
      copy?.reject(stopError);
    }
  }

  /** Records whether the replying server's state machine has stopped. Returns an error if it has on a majority. */
  #tallyStoppedServers(reply: Reply): StateMachineError | null {
    if (reply[0] !== Status.stopped) {
      this.#stoppedServers.delete(reply[ReplyAt.server]);
      return null;
    }

    this.#stoppedServers.set(reply[StoppedReplyAt.server], true);
    const hasMajorityStopped = voteResult(reply[StoppedReplyAt.servers], this.#stoppedServers) === "won";
    if (!hasMajorityStopped) return null;
    return new StateMachineError(`the service has stopped on most servers: ${reply[StoppedReplyAt.why]}`);
  }

  /**
   * Times out the current attempt. One timer serves all attempts, and is rearmed if it fires too early for this one.
   */
  readonly #onTimer = (): void => {
    this.#timer = undefined;
    if (this.#inFlight === null) return;

    const timeoutMs = this.#timeout.ms;
    const leftMs = this.#waitingSince(this.#inFlight) + timeoutMs - this.clock.now();
    if (leftMs > 0) {
      // While a long poll waits in the endpoint's queue, `Copy.setQueued` makes its `sentAt` Infinity. So cap the
      // delay.
      this.#timer = this.clock.setTimeout(this.#onTimer, Math.min(leftMs, timeoutMs));
      return;
    }

    this.#timeout.onExpired();
    this.#finishAttempt(null);
  };

  /**
   * Returns the time from which an attempt's timeout counts. That is when it was sent, unless a large message may still
   * be crossing a thin link, which another copy would only clog.
   */
  #waitingSince(copy: Copy): number {
    const { servers, target, sentAt } = copy;
    // An urgent request is small, and its next copy can overtake a backlog on a connection of its own.
    if (this.#batcher.kind === "urgent") return sentAt;

    const isReplyArriving = slowLinkOf(servers.ends[target]).isReceiving === true;
    if (isReplyArriving) return Math.max(sentAt, this.clock.now());
    if (!this.#mayBeOnThinLink(copy)) return sentAt;

    // The server answers heartbeats while the request is on its way (failover.ts), so a silent one gets no extra time.
    const aliveAt = Math.max(sentAt, servers.failover.lastHeardFrom(target));
    return Math.min(aliveAt, sentAt + this.#transferMs);
  }

  /** If the bandwidth has no limit, a late request has been lost or delayed, whatever its size. */
  #mayBeOnThinLink({ servers, target }: Copy): boolean {
    return this.mayBeSlow && servers.ends[target]?.[Internal.isUnlimited]?.() !== true;
  }

  #seemsOnlySlow(copy: Copy): boolean {
    const recentlyAt = this.clock.now() - ATTEMPT_TIMEOUT_MS;
    const isAlive = copy.servers.failover.lastHeardFrom(copy.target) > recentlyAt;
    return copy.sentAt < recentlyAt && isAlive && this.#mayBeOnThinLink(copy);
  }
}

/**
 * Whether the reply says that the service is sharded, and that this server has the shard map, which the client needs to
 * route its calls. The servers of a sharded service deny every call that has not been routed to a shard.
 */
function saysServiceIsSharded(reply: Reply | null): boolean {
  return reply?.[0] === Status.denied && reply[DeniedReplyAt.denials][0]?.[DenialAt.hasMap] === true;
}

/** Tells the leader search which server has replied, unless the search has moved on to another endpoint. */
function updateRoute({ servers: { route }, target }: Copy, reply: Reply): void {
  if (route.target !== target) return;
  route.learn(reply[ReplyAt.server]);
  if (reply[0] === Status.notLeader && reply[NotLeaderReplyAt.leader] === null) route.noteUndecided();
}
