// One call or stream on the etcd port, from its headers to the end of its response, in gRPC or JSON. An `Exchange`
// decodes the requests, passes them to the service, and sends the responses.
//
// A call counts against the limits until it is closed and its handler has returned, so a client cannot pile up work by
// cancelling. A request is decoded only when the heap has room for it, and the client is paused until then. A call has
// no timer of its own; the listener calls `check` periodically.
//
// A call can be ended in three ways, from the gentlest to the hardest:
//
//   `end`      sends the queued messages, and then the status
//   `fail`     drops the queued messages, and sends the status
//   `#reset`   sends nothing more, and closes the call at once
//
// Memory is shared fairly among users. A stream, a waiting lock or an unread response could hold its part indefinitely,
// so such a call is evicted once it has blocked another call for two seconds.

import type { Clock, FairSlicer, Shares } from "../../runtime/index.js";
import type { Logger } from "../../transport/index.js";
import { cancelledError, deadlineError, etcdError, EtcdError, Status } from "../errors.js";
import type { Call, Credentials, Inbound, Outbound, Rights, Services, Stream, Unary } from "../rpc.js";
import type { Budget, Evictable } from "./budget.js";
import { ReservedMemory } from "./call-memory.js";
import { LOGIN_LIMITS, type MessageLimits } from "./decoding.js";
import type { Deframer } from "./framing.js";
import { WINDOW_BYTES, type WireLimits } from "./limits.js";
import type { Link } from "./links.js";
import type { Method, MethodName } from "./methods.js";
import { Outbox, type OutboxOwner } from "./outbox.js";
import type { Protocol } from "./protocols.js";
import type { SlowResponses } from "./slow-responses.js";

/** Reports a finished call or stream with its gRPC status. A method that is not implemented has the name "unknown". */
export type OnCall = (method: MethodName | "unknown", status: number, durationMs: number) => void;

/** The state that all calls of a port share. */
export interface PortContext {
  readonly services: Services;
  readonly version: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: WireLimits;
  readonly requestLimits: MessageLimits;
  readonly budget: Budget;
  /** The schedulers that divide the port's decoding and encoding into time slices, in which users take turns. */
  readonly decoding: FairSlicer;
  readonly encoding: FairSlicer;
  readonly onCall: OnCall | undefined;
  /** The calls that count against `limits.maxCalls`. */
  readonly calls: Shares;
  readonly slowResponses: SlowResponses<Exchange>;
}

/**
 * An admitted call. The limits have room for it and its `bytes`. `holder` is its user, or else its address, to which
 * limits and fair queuing charge it. `link` carries its request and its response.
 */
export interface Admitted {
  readonly holder: string;
  readonly bytes: number;
  readonly link: Link;
  readonly protocol: Protocol;
  readonly method: Method;
  readonly credentials: Credentials;
  readonly rights: Rights;
  readonly requiresLeader: boolean;
  readonly timeoutMs: number;
  readonly onClose: (exchange: Exchange) => void;
}

/**
 * The life cycle of a call, which only moves forward. A unary call's handler may still be running in any state.
 *
 *   open     Requests and messages flow.
 *   over     The status is decided. The service gets no more requests, and its messages are ignored.
 *   closed   The response has been written, or the client has gone. An open call can get here directly.
 */
type State = "open" | "over" | "closed";

/**
 * The state of the loop that hands requests to the service (`#deliver`).
 *
 *   idle             New input, or the service's `resume`, starts the loop.
 *   running          The loop is on the stack.
 *   scheduled        The loop will run in a microtask, or in a later time slice.
 *   awaitingMemory   The loop will run once there is room to decode the next request.
 */
type Delivery = "idle" | "running" | "scheduled" | "awaitingMemory";

/** The work of handling a request and of decoding one of its fields, in the units of slices.ts. */
const REQUEST_WORK = 512;
const FIELD_WORK = 32;
/** An estimate of the heap that a decoded field takes, with its part of the command that a service makes of it. */
const FIELD_BYTES = 48;
const CANCELLED = cancelledError();

/** Logs any error other than an `EtcdError`, because it is a bug. */
export function logIfUnexpected(error: unknown, method: string, logger: Logger): void {
  if (!(error instanceof EtcdError)) logger.error({ err: error, method }, "an etcd call failed unexpectedly");
}

/** Returns the error that the client gets. The details of an unexpected error go to the log only. */
export function publicError(error: unknown, method: string, logger: Logger): EtcdError {
  logIfUnexpected(error, method, logger);
  if (error instanceof EtcdError) return error;
  return new EtcdError(Status.internal, "kvraft: internal error; see the node's log");
}

export class Exchange implements Call, Outbound<object>, OutboxOwner, Evictable {
  readonly holder: string;
  readonly memory: ReservedMemory;
  readonly credentials: Credentials;
  readonly rights: Rights;
  readonly requiresLeader: boolean;
  readonly method: Method;
  readonly #context: PortContext;
  readonly #admitted: Admitted;
  readonly #deframer: Deframer;
  readonly #outbox: Outbox;
  readonly #startMs: number;
  /** The service's side of a stream. It is undefined for a unary call. */
  #inbound: Inbound<object> | undefined;
  #state: State = "open";
  #isHandlerRunning = false;
  #controller: AbortController | undefined;
  #abortReason: EtcdError | undefined;
  #bufferedBytes = 0;
  /** When the incomplete request began to arrive, and when the client last read part of the response. */
  #inputSinceMs: number;
  #outputSinceMs = 0;
  /** The time since which another call has been waiting for this call's memory. */
  #blockingSinceMs: number | undefined;

  // The input. Bytes flow from the client's body to the deframer, and from there as requests to the service.
  /** False once the service has had its last request, or the call is over. */
  #wantsRequests = true;
  /** Whether the client has sent its last byte. The deframer may still hold requests. */
  #hasBodyEnded = false;
  /** Whether reading from the client has stopped, as backpressure. */
  #isBodyPaused = false;
  /** Whether the service has called `pause`. */
  #isPausedByService = false;
  #delivery: Delivery = "idle";

  constructor(context: PortContext, admitted: Admitted) {
    const { link, protocol, method } = admitted;
    this.holder = admitted.holder;
    this.memory = new ReservedMemory(context.budget.memory, this.holder, admitted.bytes);
    this.credentials = admitted.credentials;
    this.rights = admitted.rights;
    this.requiresLeader = admitted.requiresLeader;
    this.method = method;
    this.#context = context;
    this.#admitted = admitted;
    this.#deframer = protocol.deframer(method, method.isPublic ? LOGIN_LIMITS : context.requestLimits);
    this.#outbox = new Outbox(link, protocol, method, context.encoding, this);
    this.#startMs = this.#inputSinceMs = context.clock.now();
    context.calls.change(this.holder, 1);
  }

  start(): void {
    const { link } = this.#admitted;
    link.onClose(() => this.close());
    link.body.on("data", (chunk: Buffer) => this.#onData(chunk));
    link.body.on("end", () => {
      this.#hasBodyEnded = true;
      if (this.#delivery === "idle") this.#deliver();
    });
    if (!this.method.isStream) return;

    try {
      // This object is both arguments of the service's method: the stream's `Outbound` side, and its `Call`.
      this.#inbound = (this.#context.services[this.method.name] as Stream<object, object>)(this, this);
    } catch (error) {
      this.end(error);
    }
  }

  get deadlineMs(): number {
    return this.#startMs + this.#admitted.timeoutMs;
  }

  /** Whether the status is decided, as it is for a closed call too. */
  get isOver(): boolean {
    return this.#state !== "open";
  }

  get #isClosed(): boolean {
    return this.#state === "closed";
  }

  /** Whether the call waits for its client, to send the request or to read the response. */
  get isStalled(): boolean {
    return !this.#isHandlerRunning && this.#delivery === "idle";
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#abortReason !== undefined) this.#controller.abort(this.#abortReason);
    return this.#controller.signal;
  }

  // ---- requests -----------------------------------------------------------------------------------------------------

  #onData(chunk: Buffer): void {
    if (!this.#wantsRequests) return;
    if (this.method.isStream && this.#deframer.isEmpty) this.#inputSinceMs = this.#context.clock.now();
    this.#deframer.push(chunk);
    this.#context.decoding.spend(chunk.length);
    if (this.#delivery === "idle") return this.#deliver();
    this.#pauseBody(true);
    this.#updateBufferedBytes();
  }

  #deliver(): void {
    if (!this.#wantsRequests) return;
    this.#delivery = "running";
    try {
      this.#deliverBuffered();
    } catch (error) {
      this.end(error);
    }

    // The loop becomes idle, unless it has arranged to run again.
    if (this.#delivery === "running") {
      this.#delivery = "idle";
      this.#pauseBody(this.#isPausedByService && this.#wantsRequests);
    }
    this.#updateBufferedBytes();
  }

  /** Hands the complete requests to the service, until the service pauses, or time or memory runs out. */
  #deliverBuffered(): void {
    while (this.#wantsRequests && !this.#isPausedByService) {
      if (this.#context.decoding.isSpent) {
        this.#delivery = "scheduled";
        this.#context.decoding.deferFor(this.holder, () => this.#deliver());
        return;
      }

      const request = this.#decodeNext();
      if (request === undefined) {
        if (this.#hasBodyEnded && this.#delivery !== "awaitingMemory") this.#onRequestsEnd();
        return;
      }
      this.#deliverOne(request);
    }
  }

  #deliverOne(request: object): void {
    const deframer = this.#deframer;
    // Shrink the reservation, which was made for an upper bound on the number of fields. Shrinking needs no room.
    this.memory.tryReserveRequest(this.#heapBytesOf(deframer.lastBytes, deframer.lastFields));
    if (this.#inbound === undefined) {
      this.#runUnary(request);
    } else {
      if (!deframer.isEmpty) this.#inputSinceMs = this.#context.clock.now();
      this.#inbound.onRequest(request);
    }
  }

  /**
   * Returns undefined if there is no complete request, or no memory for it. It charges the slicer for invalid requests
   * too, which can take as long as valid ones.
   */
  #decodeNext(): object | undefined {
    const deframer = this.#deframer;
    try {
      return deframer.next(this.#reserveOrWait);
    } finally {
      const { lastBytes, lastFields } = deframer;
      if (lastBytes > 0) this.#context.decoding.spend(REQUEST_WORK + lastBytes + lastFields * FIELD_WORK);
    }
  }

  /** Estimates the heap of a decoded request. `copies` is how many copies of the request's bytes the service holds. */
  #heapBytesOf(bytes: number, fields: number): number {
    return bytes * this.method.copies + fields * FIELD_BYTES;
  }

  /**
   * Reserves the heap for decoding a request. If there is no room, it returns false, and `#deliver` runs again later.
   */
  readonly #reserveOrWait = (bytes: number, fields: number): boolean => {
    if (this.memory.tryReserveRequest(this.#heapBytesOf(bytes, fields))) return true;
    this.#delivery = "awaitingMemory";
    this.memory.awaitRequest(this.#heapBytesOf(bytes, fields), () => {
      this.#context.decoding.deferFor(this.holder, () => this.#deliver());
    });
    return false;
  };

  /**
   * The body has ended, and holds no further request. In JSON, an empty body stands for a request with all defaults.
   */
  #onRequestsEnd(): void {
    const deframer = this.#deframer;
    const needsMessage = this.#inbound === undefined && !this.#admitted.protocol.allowsEmptyBody;
    if (!deframer.isEmpty || needsMessage) throw deframer.truncated();
    this.#wantsRequests = false;
    if (this.#inbound === undefined) {
      this.#runUnary({ ...this.method.request.defaults });
    } else {
      this.#inbound.onRequestsEnd();
    }
  }

  #runUnary(request: object): void {
    this.#stopRequests();
    this.#updateBufferedBytes();
    const result = (this.#context.services[this.method.name] as Unary<object, object>)(request, this);
    this.#isHandlerRunning = true;
    result.then(
      (response) => this.#onResult(response, undefined),
      (error: unknown) => this.#onResult(undefined, error),
    );
  }

  #onResult(response: object | undefined, error: unknown): void {
    this.#isHandlerRunning = false;
    if (this.#isClosed) return this.#release();
    if (response === undefined) return this.end(error ?? new Error("the handler returned no response"));

    // Only a large response stays in the outbox. It keeps old values of the store alive until the client has read it,
    // so the port tracks such responses, and resets those that keep too much (slow-responses.ts).
    const isSentAtOnce = this.send(response);
    if (!isSentAtOnce && !this.#isClosed) this.#context.slowResponses.add(this);
    this.end();
  }

  #stopRequests(): void {
    this.#wantsRequests = false;
    this.#deframer.clear();
  }

  #pauseBody(isPaused: boolean): void {
    if (this.#isBodyPaused === isPaused) return;
    this.#isBodyPaused = isPaused;
    if (isPaused) {
      this.#admitted.link.body.pause();
    } else {
      this.#admitted.link.body.resume();
    }
  }

  pause(): void {
    this.#isPausedByService = true;
  }

  resume(): void {
    if (!this.#isPausedByService) return;
    this.#isPausedByService = false;
    this.#inputSinceMs = this.#context.clock.now();
    if (this.#delivery !== "idle") return;
    // Deliver in a microtask, so that the service gets no request while it is still inside `resume`.
    this.#delivery = "scheduled";
    queueMicrotask(() => this.#deliver());
  }

  // ---- responses ----------------------------------------------------------------------------------------------------

  send(message: object): boolean {
    if (this.isOver) return false;
    try {
      const maxEstimateBytes = this.#context.budget.memory.maxBytes / 4;
      const isKeepingUp = this.#outbox.send(message, maxEstimateBytes);
      // Queuing the message may have filled the node's buffers, and so have evicted this call.
      return isKeepingUp && !this.isOver;
    } catch (error) {
      this.end(error);
      return false;
    }
  }

  end(error?: unknown): void {
    if (this.isOver) return;
    const sent = error === undefined ? undefined : publicError(error, this.method.name, this.#context.logger);
    this.#conclude(sent);
    this.#outbox.end(sent);
    this.#updateBufferedBytes();
  }

  /** Ends the call without waiting for the service or the queued messages. */
  fail(error: unknown): void {
    if (this.#isClosed) return;
    const sent = publicError(error, this.method.name, this.#context.logger);
    this.#conclude(sent);

    // A status cannot follow a message that is only partly sent.
    const isStatusSent = this.#outbox.cut(sent);
    if (isStatusSent) {
      this.#updateBufferedBytes();
    } else {
      this.#reset();
    }
  }

  /**
   * The outbox calls this when its size has changed. `isProgress` says that the client has read everything before the
   * change, so the wait of the remaining output starts now.
   */
  onQueued(isProgress: boolean): void {
    if (isProgress && this.#outbox.bytes > 0) this.#outputSinceMs = this.#context.clock.now();
    this.#updateBufferedBytes();
  }

  onDrain(): void {
    try {
      if (!this.isOver) this.#inbound?.onDrain();
    } catch (error) {
      this.end(error);
    }
  }

  /** Decides the call's status, unless it has one. */
  #conclude(error: EtcdError | undefined): void {
    if (this.isOver) return;
    this.#state = "over";
    this.#onConcluded(error);
  }

  /**
   * Runs once, when the call leaves the state "open". The service is told in a microtask, because it may be the code
   * that is ending the call right now.
   */
  #onConcluded(error: EtcdError | undefined): void {
    this.#stopRequests();
    this.memory.abort(error ?? CANCELLED);
    const nowMs = this.#context.clock.now();
    this.#outputSinceMs = nowMs;
    this.#context.onCall?.(this.method.name, error?.status ?? Status.ok, nowMs - this.#startMs);

    const isServiceActive = this.method.isStream || this.#isHandlerRunning;
    if (!isServiceActive) return;
    this.#abortReason = error ?? CANCELLED;
    queueMicrotask(() => {
      try {
        this.#controller?.abort(this.#abortReason);
        this.#inbound?.onClose();
      } catch (thrown) {
        logIfUnexpected(thrown, this.method.name, this.#context.logger);
      }
    });
  }

  // ---- timeouts and memory ------------------------------------------------------------------------------------------

  /** Enforces the timeouts. */
  check(nowMs: number, isLeaderLost: boolean): void {
    const { stallMs, yieldMs } = this.#context.limits;
    const isIdleStream = this.method.isStream && this.#deframer.isEmpty;
    const isHeldUp = this.#isPausedByService || this.#delivery === "awaitingMemory";
    const isReceiving = this.#wantsRequests && !isHeldUp && !isIdleStream;
    const blockingMs = this.#updateBlockingTime(nowMs);

    if (blockingMs !== undefined && blockingMs >= yieldMs && this.#mayLastForever) {
      this.evict("another call is waiting for the memory that it holds");
    } else if (this.isOver) {
      if (nowMs - this.#outputSinceMs >= stallMs) this.#reset();
    } else if (nowMs - this.#startMs >= this.#admitted.timeoutMs) {
      this.fail(deadlineError());
    } else if (isLeaderLost && this.requiresLeader && this.method.isStream) {
      this.end(etcdError("noLeader"));
    } else if (isReceiving && nowMs - this.#inputSinceMs >= stallMs) {
      this.fail(new EtcdError(Status.unavailable, `kvraft: the request did not arrive within ${stallMs} ms`));
    }
  }

  /** Returns how long another call has been waiting for this call's memory, or undefined if none is waiting. */
  #updateBlockingTime(nowMs: number): number | undefined {
    // If the waiting call is of the same user, `tryMakeWay` frees it by moving this call's bytes to another budget.
    const shouldMakeWay = !this.isOver && this.#mayLastForever;
    const blocksOwnUser = shouldMakeWay && !this.memory.tryMakeWay();

    if (blocksOwnUser || this.memory.isWanted) {
      this.#blockingSinceMs ??= nowMs;
      return nowMs - this.#blockingSinceMs;
    }
    this.#blockingSinceMs = undefined;
    return undefined;
  }

  /**
   * Whether the call may keep its memory for as long as its client likes. A call that is over keeps it until the client
   * has read the response. All other calls end by themselves within seconds.
   */
  get #mayLastForever(): boolean {
    return this.isOver || this.method.isStream || this.method.waitsForOthers;
  }

  /** Ends the call because the port closes. A response that is being sent may still complete. */
  stop(): void {
    this.end(etcdError("stopped"));
  }

  /**
   * Keeps the undecoded input for later, and returns its memory: the deframer's buffer, and the flow-control window
   * that a paused client may fill.
   */
  #retainInput(): number {
    this.#deframer.retain();
    const windowBytes = this.#isBodyPaused && this.#wantsRequests ? WINDOW_BYTES : 0;
    return this.#deframer.capacity + windowBytes;
  }

  /** Updates the port's count of buffered bytes with this call's undecoded input and unsent output. */
  #updateBufferedBytes(): void {
    const by = this.#retainInput() + this.#outbox.bytes - this.#bufferedBytes;
    this.#bufferedBytes += by;
    this.#context.budget.changeBuffered(by);
  }

  /** The call's buffered bytes, weighted by how long they have waited. It ranks the calls for eviction. */
  costAt(nowMs: number): number {
    const inputCost = this.#retainInput() * (nowMs - this.#inputSinceMs);
    const outputCost = this.#outbox.bytes * (nowMs - this.#outputSinceMs);
    return inputCost + outputCost;
  }

  /** Ends the call to free its memory, and logs the reason. */
  evict(reason = "the node's buffers are full and it holds the most"): void {
    const details = { method: this.method.name, address: this.credentials.address, bytes: this.#bufferedBytes };
    this.#context.logger.warn(details, `ended an etcd call, because ${reason}`);
    // etcd's clients reopen a watch whose stream is reset, but give up if it ends with "too many requests".
    const mustReset = this.method.isStream || this.isOver || this.#outbox.bytes > 0;
    if (!mustReset) return this.fail(etcdError("tooManyRequests"));
    this.#conclude(etcdError("tooManyRequests"));
    this.#reset();
  }

  /**
   * The port limits the number of logins (Authenticate calls) in progress. At that limit, it calls this on a login that
   * `isStalled`, so that a new login can take its place at once (router.ts).
   */
  preempt(): void {
    this.evict("there are too many logins and it has stalled");
    if (!this.#isClosed) this.#reset();
  }

  #reset(): void {
    this.#admitted.link.reset();
    this.close();
  }

  /** Frees the call after its link or connection has closed. */
  close(): void {
    if (this.#isClosed) return;
    const wasOpen = this.#state === "open";
    this.#state = "closed";
    if (wasOpen) this.#onConcluded(CANCELLED);

    this.#outbox.discard();
    this.#context.slowResponses.delete(this);
    this.#pauseBody(false);
    this.#updateBufferedBytes();
    this.#admitted.onClose(this);
    if (!this.#isHandlerRunning) this.#release();
  }

  #release(): void {
    this.#context.calls.change(this.holder, -1);
    this.memory.release();
  }
}
