// The client's request batching and retry loop, shared by commands, queries and long polls.
//
// A batcher waits for one request at a time. Calls that arrive meanwhile queue up and form the next request. Each
// attempt sends a copy of the request to the presumed leader. After a refusal or an adaptive timeout the batcher tries
// the next server (route.ts), with exponential backoff after each full round, until a server replies or every call has
// been cancelled. If round trips are long, later requests with commands are sent meanwhile (pipeline.ts).
//
// The batcher never gives up on a silent server by itself, because slow is not dead: only a call's own deadline ends
// that wait. `send` hands the request to labrpc/network.ts or to TCP, and it arrives in service/server/handlers.ts.

import pRetry from "p-retry";

import { Backoff, describeLastReplies, Queue, MICROTASK, valuesIn, type TimerHandle } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { voteResult } from "../../consensus/index.js";
import { bytesOf, endEarly, fail, type Call, type CallQueue } from "./call.js";
import type { BatcherOptions } from "./batcher-options.js";
import { Copy, type CopySender, type EarlyCopy } from "./copy.js";
import type { RequestKind } from "./last-replies.js";
import { BASE_REQUEST_BYTES } from "./send-window.js";
import { MAX_COMMANDS } from "../entries.js";
import { StateMachineError } from "../errors.js";
import { DenialAt, DeniedReplyAt, NotLeaderReplyAt, ReplyAt, Status, StoppedReplyAt, type Reply } from "../messages.js";

export type { BatcherOptions, VersionGate, Waiting } from "./batcher-options.js";

/** A batch of calls that is sent, and retried, as a unit. */
export interface Request {
  calls: readonly Call[];
  /** The sequence number of the first command in its session, or 0 until the commands are numbered. */
  firstSeq: number;
  /** The request's transmission through the pipeline, if it was sent that way. */
  early?: EarlyCopy | undefined;
}

/**
 * The initial and minimum time that an attempt waits for one server before it tries another. Each timeout doubles it.
 */
const ATTEMPT_TIMEOUT_MS = 1000;
const MAX_ATTEMPT_TIMEOUT_MS = 16_000;
/**
 * Caps the timeout learned from slow replies: the leader may have been waiting for its quorum, and the next one may be
 * faster.
 */
const MAX_ADAPTED_TIMEOUT_MS = 3000;
/**
 * The attempt timeout of a long poll, which a healthy server may hold for seconds. failover.ts detects a new leader
 * sooner.
 */
const LONG_POLL_TIMEOUT_MS = 5000;

/** A request without a reply is reported to `onWaiting` after this time. */
export const WAITING_MS = 3000;

/** A call or request of this size counts as large: it takes long to send over a slow link. */
export const LARGE_BYTES = 64 << 10;
/**
 * If even the fastest round trip exceeds this, a new call uses another batcher and session instead of awaiting a busy
 * one.
 */
const SLOW_RTT_MS = 25;
/** The smoothing factor with which a slower round trip raises the client's estimate of the minimum round-trip time. */
const RTT_DECAY = 1 / 64;
/**
 * A request shared by several clients is full at this size. A server starts one request at a time, so a large one
 * delays others.
 */
export const SHARED_BYTES = 8 << 10;
/**
 * A request grows beyond its base size only up to this many decoded values. Nodes before 0.11.0 hang up on one with
 * more than 65,536, and the rest is for the request around the commands.
 */
const MAX_GROWN_VALUES = 65_000;

/** The bounds of the backoff after a round in which no server accepted the request. */
const INITIAL_BACKOFF_MS = 5;
const MAX_BACKOFF_MS = 100;

/** An attempt throws this to make p-retry try again. One instance is enough, because it never reaches a caller. */
const NO_REPLY = new Error("no server has replied yet");

/**
 * Batches calls of one kind. It sends one request at a time, made of the calls queued since the previous one, and
 * retries it until a server replies.
 */
export abstract class Batcher implements CallQueue {
  protected readonly isLongPoll: boolean;
  protected readonly options: BatcherOptions;
  /** Whether the transport should send this batcher's requests ahead of any backlog. */
  protected isUrgent = false;
  /** @internal */
  protected readonly requestKind: RequestKind = "query";
  readonly #backoff: Backoff;
  readonly #sender: CopySender;
  /** The calls that are not part of a request yet, oldest first. */
  readonly #queue = new Queue<Call>();
  #queuedBytes = 0;
  /**
   * Whether the queued commands come from several clients and overflow one request, so the pool should rebalance them.
   */
  #isCrowded = false;
  #request: Request | undefined;
  #attemptTimeoutMs = ATTEMPT_TIMEOUT_MS;
  #attemptTimer: TimerHandle | undefined;
  /** When the current request began, or Infinity if there is none. */
  #begunAt = Infinity;
  #waitingTimer: TimerHandle | undefined;
  /** The endpoint that got the last attempt, and the leader hint in its reply. */
  #lastTarget = 0;
  #hint: number | null = null;
  /**
   * Counts this batcher's consecutive failed attempts during which another batcher had already moved on to another
   * server.
   */
  #detours = 0;
  /**
   * The ids of the servers whose state machine has stopped. It is a map to true, so that `voteResult` can find a
   * majority.
   */
  readonly #stopped = new Map<number, boolean>();
  /** The copy of the request whose reply the batcher is waiting for. */
  #inFlight: Copy | null = null;
  /** A late reply to a timed-out attempt, which arrived while no other attempt was in flight. */
  #late: { readonly key: unknown; readonly reply: Reply } | null = null;
  #endBackoff: (() => void) | undefined;

  /** If `isLongPoll` is true, the batcher sends one query at a time, which the server may hold for a long time. */
  constructor(options: BatcherOptions, isLongPoll = false) {
    this.options = options;
    this.isLongPoll = isLongPoll;
    this.#backoff = new Backoff(options.random, INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
    this.#sender = { clock: options.clock, isLongPoll: isLongPoll, giveUp: () => this.#finishAttempt(null) };
  }

  /** Makes one attempt. Resolves to true if the request is finished, and to false if another server must be tried. */
  protected abstract attempt(request: Request): Promise<boolean>;

  /**
   * Whether the pipeline has already taken further requests from the queue, to follow the current one. `nextRequest`
   * must then return those first.
   */
  protected get hasLaterRequests(): boolean {
    return false;
  }

  protected get firstQueued(): Call | undefined {
    return this.#queue.at(0);
  }

  /** Whether the queue holds as much as one request may. */
  protected get hasFullRequest(): boolean {
    return this.#queuedBytes >= this.#maxRequestBytes || this.#queue.length >= MAX_COMMANDS;
  }

  /** Only requests of commands grow. A query is small, and the size of its result is unknown. */
  get #maxRequestBytes(): number {
    const { maxBytes, window } = this.options;
    return Math.min(maxBytes, this.requestKind === "command" ? window.requestBytes : BASE_REQUEST_BYTES);
  }

  /** Removes the pipelined requests that follow the current one, and returns their calls in order. */
  protected takeLaterCalls(): readonly Call[] {
    return [];
  }

  /** Whether a new call would have to wait for the reply to an earlier request. */
  get isBusy(): boolean {
    // A request that carries no calls, such as one that ends a session, also keeps the batcher busy.
    if (this.#inFlight !== null || this.hasLaterRequests) return true;
    const calls = this.#request?.calls ?? [];
    // A request's calls finish in order, so it is pending if its last call is. But the last call may have been
    // cancelled, so check the first call too.
    return calls.at(-1)?.isOver === false || calls[0]?.isOver === false;
  }

  /** Whether the next request must open a session first, which may mean waiting for a free one. */
  get needsSession(): boolean {
    return false;
  }

  /** @internal The number of calls that are not part of a request yet. */
  get queuedCalls(): number {
    return this.#queue.length;
  }

  get isIdle(): boolean {
    return this.#queue.length === 0 && !this.isBusy;
  }

  /** Whether the queue already fills the next request. */
  get isFull(): boolean {
    return this.#queuedBytes >= SHARED_BYTES;
  }

  /** Whether the current request will take long, because it is large or the link has a high latency. */
  get isSlow(): boolean {
    if (this.#request === undefined) return false;
    return isLarge(this.#request) || this.options.servers.fastestRttMs > SLOW_RTT_MS;
  }

  add(call: Call): void {
    if (this.isFull && call.isCommand && call.owner !== this.#queue.at(0)?.owner) this.#isCrowded = true;
    this.#queue.push(call);
    this.#queuedBytes += call.bytes;
    if (this.#request !== undefined || this.#queue.length > 1) return;
    // Wait for the end of the event-loop tick, so that all calls made in it share one request.
    this.atTurnEnd(this.#begin);
  }

  protected atTurnEnd(run: () => void): void {
    const { atTurnEnd } = this.options;
    if (atTurnEnd === undefined) {
      void MICROTASK.then(run);
    } else {
      atTurnEnd(run);
    }
  }

  /** Abandons the current request if all of its calls have been cancelled, so that the next one can start. */
  onLimit(): void {
    if (this.#request === undefined || !hasEnded(this.#request)) return;
    this.options.servers.lastReplies.onGivenUp(this.requestKind);
    this.#endBackoff?.();
    this.#finishAttempt(null);
  }

  /** Fails all queued and in-flight calls with the error that `errorOf` returns. */
  abort(errorOf: (maybeApplied: boolean) => Error): void {
    const calls = [...(this.#request?.calls ?? []), ...this.takeLaterCalls(), ...this.#queue];
    for (const call of calls) if (!call.isOver) endEarly(call, errorOf);
  }

  /**
   * @internal Removes all pending calls and returns them in order, still unresolved, so that a router can send them.
   */
  takeAll(): Call[] {
    const calls = [...(this.#request?.calls ?? []), ...this.takeLaterCalls(), ...this.#queue];
    this.#queue.clear();
    this.#queuedBytes = 0;
    if (this.#request !== undefined) this.#request.calls = [];
    this.onLimit();
    return calls.filter((call) => !call.isOver && call.carrier === this);
  }

  /** Clears the batcher's timers. */
  close(): void {
    const { clock } = this.options;
    if (this.#attemptTimer !== undefined) clock.clearTimeout(this.#attemptTimer);
    if (this.#waitingTimer !== undefined) clock.clearTimeout(this.#waitingTimer);
    this.#attemptTimer = this.#waitingTimer = undefined;
  }

  /**
   * Sends the next request. The steps are preallocated callbacks, because an async loop would allocate a frame for most
   * requests.
   */
  readonly #begin = (): void => {
    const request = (this.#request = this.nextRequest());
    this.options.servers.route.begin();
    this.#backoff.reset();
    this.#detours = 0;
    this.#attemptTimeoutMs = Math.max(this.#attemptTimeoutMs, this.options.servers.sharedTimeoutMs);
    if (this.options.onWaiting !== undefined) this.#watch();
    Promise.resolve(this.#attemptUnlessEnded(request)).then(this.#onAttempt, this.#onError);
  };

  /** Starts the retry loop only after a failed attempt, because most requests succeed at once. */
  readonly #onAttempt = (isDone: boolean): void => {
    if (isDone) {
      this.#onDone();
    } else {
      this.#retryLoop(this.#request as Request).then(this.#onDone, this.#onError);
    }
  };

  readonly #onError = (error: Error): void => {
    for (const call of (this.#request as Request).calls) fail(call, error);
    this.#onDone();
  };

  readonly #onDone = (): void => {
    const { atTurnEnd } = this.options;
    if (this.#queue.length === 0 && !this.hasLaterRequests) {
      this.#request = undefined;
      this.#begunAt = Infinity;
      this.#late = null;
    } else if (atTurnEnd === undefined) {
      this.#begin();
    } else {
      // Wait for the end of the tick, so that a client that just got its result and calls again joins the next batch.
      atTurnEnd(this.#begin);
    }
  };

  /** Starts the time after which the current request is reported to `onWaiting`. */
  #watch(): void {
    const { clock } = this.options;
    this.#begunAt = clock.now();
    this.#waitingTimer ??= clock.setTimeout(this.#onWaiting, WAITING_MS);
  }

  /** Reports a slow request to `onWaiting`. One timer serves all requests of this batcher. */
  readonly #onWaiting = (): void => {
    this.#waitingTimer = undefined;
    if (this.#begunAt === Infinity) return;
    const { clock, servers, onWaiting } = this.options;
    const waitedMs = clock.now() - this.#begunAt;
    const left = (this.isLongPoll ? LONG_POLL_TIMEOUT_MS : WAITING_MS) - waitedMs;
    if (left > 0) {
      this.#waitingTimer = clock.setTimeout(this.#onWaiting, left);
      return;
    }
    const lastReplies = servers.lastReplies.describe(clock.now());
    onWaiting?.({ waitedMs, reason: describeLastReplies(lastReplies), lastReplies, heard: lastReplies });
  };

  /** Takes a request's calls from the queue, up to the first one that `mustWait`. */
  protected nextRequest(mustWait?: (call: Call) => boolean): Request {
    if (this.#isCrowded) {
      this.#isCrowded = false;
      // `spread` moves some calls to other batchers. A call's `carrier` is the batcher that is to send it.
      const queued = [...this.#queue];
      this.options.spread(queued);
      this.#queue.clear();
      for (const call of queued) if (call.carrier === this) this.#queue.push(call);
      this.#queuedBytes = bytesOf([...this.#queue]);
    }
    let bytes = 0;
    let values: number | undefined;
    const calls: Call[] = [];
    let maxBytes = this.#maxRequestBytes;
    // A call's `owner` is its client. A request is shared if it has calls of several clients.
    const owner = this.#queue.at(0)?.owner;
    let isShared = false;
    for (let call = this.#queue.at(0); call !== undefined; call = this.#queue.at(0)) {
      if (mustWait?.(call) === true) break;
      isShared ||= call.owner !== owner;
      // Cut the batch at the size at which `isFull` turns calls away, or a call accepted for this batch would wait for
      // the next.
      if (isShared && bytes >= SHARED_BYTES) break;
      // A large call gets a request of its own.
      if (call.bytes >= LARGE_BYTES) maxBytes = 0;
      if (calls.length > 0 && (calls.length === MAX_COMMANDS || bytes + call.bytes > maxBytes)) break;
      if (calls.length > 0 && bytes + call.bytes > BASE_REQUEST_BYTES) {
        values ??= valuesIn(
          calls.map(({ what }) => what),
          MAX_GROWN_VALUES,
        );
        values += valuesIn(call.what, MAX_GROWN_VALUES);
        if (values > MAX_GROWN_VALUES) break;
      }
      bytes += call.bytes;
      calls.push(call);
      this.#queue.shift();
    }
    this.#queuedBytes -= bytes;
    // Cancelled calls are not sent and get no sequence number.
    return { calls: calls.some((call) => call.isOver) ? calls.filter((call) => !call.isOver) : calls, firstSeq: 0 };
  }

  #attemptUnlessEnded(request: Request): Promise<boolean> | true {
    return hasEnded(request) || this.attempt(request);
  }

  /**
   * Sends a request to one server after another, until a leader replies or all of its calls are cancelled. Each copy
   * has the same sequence numbers, so `dedup` on the servers applies its commands once.
   */
  async #retryLoop(request: Request): Promise<void> {
    const retry = async (): Promise<void> => {
      // A cancelled long poll is not a server failure, so stay on this server.
      if (this.isLongPoll && hasEnded(request)) return;
      const hasTriedAll = this.tryNextServer(request);
      await this.#backOff(hasTriedAll && !hasEnded(request));
      if (!(await this.#attemptUnlessEnded(request))) throw NO_REPLY;
    };
    // Disable p-retry's own delay, which would use a real timer instead of the runtime's clock.
    await pRetry(retry, { retries: Infinity, minTimeout: 0, shouldRetry: ({ error }) => error === NO_REPLY });
  }

  /** Waits after a full round of servers. A long poll may have to wait sooner: see retry-pacer.ts. */
  async #backOff(isRoundOver: boolean): Promise<void> {
    const admitted = this.isLongPoll ? this.options.pollRetries.admit() : null;
    if (admitted !== null) return this.#backOffUntil(admitted);
    if (!isRoundOver) return;
    this.#detours = 0;
    await this.#backOffUntil(this.options.clock.sleep(this.#backoff.next()));
  }

  /** Backs off until the promise `end` resolves, or until all calls of the request have been cancelled. */
  async #backOffUntil(end: Promise<void>): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#endBackoff = resolve;
      void end.then(resolve);
    });
    this.#endBackoff = undefined;
  }

  /** Routes away from the server whose attempt failed. Returns whether it is time to back off. */
  protected tryNextServer(request: Request): boolean {
    const { ends, route } = this.options.servers;
    if (route.target === this.#lastTarget) return route.moveOn(this.#hint, isLarge(request));
    // Another batcher has already switched servers. It may not have found the leader either, so back off after as many
    // failures as there are servers.
    return ++this.#detours >= ends.length;
  }

  /** @deprecated Use `send`. */
  ask(method: string, args: unknown, key?: unknown): Promise<Reply | null> {
    return this.send(method, args, key);
  }

  /**
   * Sends one RPC to the presumed leader. Resolves to null if no reply arrives within the attempt timeout. `key`
   * identifies all copies of a request, so that a late reply to an earlier copy is accepted too. Over a slow link that
   * reply is the first to arrive. `early` is a copy that the pipeline has already sent to the presumed leader. If it is
   * given, nothing is sent, and the attempt waits for that copy's reply.
   */
  send(method: string, args: unknown, key: unknown = args, early?: EarlyCopy): Promise<Reply | null> {
    const late = this.#late;
    this.#late = null;
    if (late !== null && late.key === key) return Promise.resolve(late.reply);
    const { clock, servers } = this.options;
    this.#lastTarget = servers.route.target;
    this.#hint = null;
    this.#attemptTimer ??= clock.setTimeout(this.#onAttemptTimeout, this.#attemptTimeoutMs);
    return new Promise((resolve, reject) =>
      this.#send(new Copy(this.#sender, servers, key, resolve, reject), method, args, early),
    );
  }

  /**
   * Sends one copy of a request to a server. It allocates as few closures as possible, because every call passes here
   * and may wait for a long time.
   */
  #send(copy: Copy, method: string, args: unknown, early: EarlyCopy | undefined): void {
    const { servers, target, sentAt } = copy;
    this.#inFlight?.end();
    this.#inFlight = copy;
    servers.lastReplies.onSent(target, sentAt);
    // A healthy server holds a long poll, so its result is due only once an attempt has failed.
    if (!this.isLongPoll) servers.lastReplies.onResultDue(this.requestKind, target, sentAt);
    servers.failover.add(copy, sentAt);
    const hint = this.isLongPoll ? copy : this.isUrgent ? "urgent" : undefined;
    (early?.reply ?? (servers.ends[target] as ClientEnd).call<Reply>(method, args, hint)).then(
      (reply) => this.#onReply(copy, reply, (early ?? copy).sentAt),
      (error: Error) => {
        if (this.#inFlight !== copy) return;
        this.#inFlight = null;
        copy.end();
        copy.reject(error);
      },
    );
  }

  /**
   * Handles the reply to one copy, or its loss (null). A reply's first element is its status. A denial with `hasMap`
   * means that the service is sharded, so the pool's router takes over the calls.
   */
  #onReply(copy: Copy, reply: Reply | null, sentAt: number): void {
    const { key, target, servers } = copy;
    const nowMs = this.options.clock.now();
    servers.lastReplies.onReply(target, reply);
    if (reply?.[0] === Status.ok || reply?.[0] === Status.denied) {
      servers.lastReplies.onResult(this.requestKind);
    } else if (this.#inFlight === copy) {
      servers.lastReplies.onResultDue(this.requestKind, target, nowMs);
    }
    if (
      reply?.[0] === Status.denied &&
      reply[DeniedReplyAt.denials][0]?.[DenialAt.hasMap] === true &&
      this.options.redirect(this)
    ) {
      return;
    }
    if (reply !== null && servers.route.target === target) {
      servers.route.learn(reply[ReplyAt.server]);
      if (reply[0] === Status.notLeader && reply[NotLeaderReplyAt.leader] === null) servers.route.noteUndecided();
    }
    const isOk = reply?.[0] === Status.ok;
    if (isOk) this.#adaptTimeout(nowMs - sentAt);
    if (this.#inFlight === copy || (isOk && this.#inFlight?.key === key)) {
      this.#finishAttempt(reply);
    } else if (isOk && this.#request !== undefined) {
      this.#late = { key, reply };
    }
    if (reply !== null) servers.failover.onReply(target, reply, nowMs);
  }

  /** Ends the wait for a reply, if there is one. */
  #finishAttempt(reply: Reply | null): void {
    const copy = this.#inFlight;
    this.#inFlight = null;
    copy?.end();
    const stopped = reply === null ? null : this.#learn(reply);
    if (stopped === null) {
      copy?.resolve(reply);
    } else {
      copy?.reject(stopped);
    }
  }

  /**
   * Records a reply's leader hint or stopped state. Returns an error if the state machine has stopped on a majority.
   */
  #learn(reply: Reply): StateMachineError | null {
    if (reply[0] === Status.notLeader) this.#hint = reply[NotLeaderReplyAt.leader];
    if (reply[0] !== Status.stopped) {
      this.#stopped.delete(reply[ReplyAt.server]);
    } else if (
      voteResult(reply[StoppedReplyAt.servers], this.#stopped.set(reply[StoppedReplyAt.server], true)) === "won"
    ) {
      return new StateMachineError(`the service has stopped on most servers: ${reply[StoppedReplyAt.why]}`);
    }
    return null;
  }

  /**
   * Adapts the attempt timeout toward twice the last round trip, at most halving it. Timing out early would resend the
   * whole batch.
   */
  #adaptTimeout(rttMs: number): void {
    const { servers } = this.options;
    const moreMs = rttMs - servers.fastestRttMs;
    if (!this.isLongPoll) servers.fastestRttMs += moreMs < 0 ? moreMs : moreMs * RTT_DECAY;
    if (!this.isLongPoll) servers.sharedTimeoutMs = Math.min(2 * rttMs, MAX_ADAPTED_TIMEOUT_MS);
    // The time for which a server holds a long poll says nothing about the link's latency.
    const maxMs =
      this.isLongPoll && rttMs < LONG_POLL_TIMEOUT_MS
        ? ATTEMPT_TIMEOUT_MS
        : Math.max(MAX_ADAPTED_TIMEOUT_MS, this.#attemptTimeoutMs);
    this.#attemptTimeoutMs = Math.max(this.#attemptTimeoutMs / 2, Math.min(2 * rttMs, maxMs), ATTEMPT_TIMEOUT_MS);
  }

  /** Times out the current attempt. One timer serves all attempts: if it was set for an earlier one, it is rearmed. */
  readonly #onAttemptTimeout = (): void => {
    this.#attemptTimer = undefined;
    if (this.#inFlight === null) return;
    const { clock } = this.options;
    const timeoutMs = Math.max(this.#attemptTimeoutMs, this.isLongPoll ? LONG_POLL_TIMEOUT_MS : 0);
    const left = this.#inFlight.sentAt + timeoutMs - clock.now();
    if (left > 0) {
      this.#attemptTimer = clock.setTimeout(this.#onAttemptTimeout, Math.min(left, timeoutMs));
      return;
    }
    // Double the attempt timeout: if the network is slow rather than the server down, only a longer one ever gets a
    // reply.
    this.#attemptTimeoutMs = Math.min(timeoutMs * 2, MAX_ATTEMPT_TIMEOUT_MS);
    this.#finishAttempt(null);
  };
}

/** Returns whether a request takes long to send over a slow link. */
function isLarge({ calls }: Request): boolean {
  return bytesOf(calls) >= LARGE_BYTES;
}

/** Returns whether every call of a request has been settled or cancelled. */
export function hasEnded({ calls }: Request): boolean {
  return calls.every((call) => call.isOver);
}
