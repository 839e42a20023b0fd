// One of the connections that a caller keeps to a server (end.ts has several per server). It matches replies to
// requests by id, times calls out, and reconnects. Each attempt to connect is a `Dial` (dial.ts). A call that gets no
// reply resolves with null, as in labrpc, and is never resent here. The caller can exempt methods from the timeout.

import { Backoff, EncodeError, forkRandom, pausesOf, RingMap, type Clock, type TimerHandle } from "../runtime/index.js";
import { RemoteError, type RemoteErrorCode } from "../labrpc/internal.js";
import type { Channel } from "./framing/channel.js";
import type { Credential } from "./auth/credentials.js";
import { Dial, type CalledNode, type DialOwner, type DialTarget } from "./dial.js";
import { decodeSent, DisconnectedError, FrameError, RefusedError } from "./errors.js";
import { FrameKind, KIND_AND_ID_BYTES } from "./framing/frames.js";
import type { Welcome } from "./handshake.js";
import { NamedDial } from "./dns/named-dial.js";

/**
 * "idle": not connected, and no call needs a connection. "waiting": backing off after a failed attempt.
 * @inline
 */
export type ConnectionStatus = "idle" | "connecting" | "ready" | "waiting" | "closed";

/** Matches the error codes of a DNS lookup that has failed. */
const DNS_FAILURE = /ENOTFOUND|EAI_AGAIN/;

/** Error messages mention a call that has reached `rpcTimeoutMs` for this many times as long. */
const RPC_TIMEOUT_MEMORY = 3;

/** A request in flight. */
export class SentRequest {
  /** The name "Service.Method", after its length as a 16-bit integer. */
  readonly route: Uint8Array;
  readonly payload: Uint8Array;
  readonly #resolve: (reply: unknown) => void;
  readonly #reject: (error: Error) => void;
  readonly #onSettled: (() => void) | null;
  /** The time at which the call times out. It is 0 until the request is written to a connection. */
  deadlineMs = 0;

  constructor(
    route: Uint8Array,
    payload: Uint8Array,
    resolve: (reply: unknown) => void,
    reject: (error: Error) => void,
    onSettled: (() => void) | null,
  ) {
    this.route = route;
    this.payload = payload;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#onSettled = onSettled;
  }

  get bytes(): number {
    return KIND_AND_ID_BYTES + this.route.length + this.payload.length;
  }

  /** The name in `route`, without the two bytes of its length. */
  get method(): string {
    return Buffer.from(this.route).toString("utf8", Uint16Array.BYTES_PER_ELEMENT);
  }

  resolve(reply: unknown): void {
    this.#onSettled?.();
    this.#resolve(reply);
  }

  reject(error: Error): void {
    this.#onSettled?.();
    this.#reject(error);
  }
}

/** The listener to which a connection passes on the events of its dials: that it has become ready, or is lost. */
export interface ConnectionOwner {
  onReady(welcome: Welcome, called: CalledNode): void;
  onLost(error: Error): void;
}

/** An outgoing connection that reconnects with exponential backoff, and the calls in flight on it. */
export class Connection implements DialOwner {
  status: ConnectionStatus = "idle";
  readonly #target: DialTarget;
  /**
   * The runtime's clock, wrapped by the pause detector. Its time and timers are unchanged. But from a timer that fires
   * late, the detector learns that this process was paused: its event loop was blocked, or it was frozen.
   */
  readonly #clock: Clock;
  readonly #owner: ConnectionOwner;
  readonly #backoff: Backoff;
  /** Whether to connect before the first call and reconnect without waiting for a call. */
  readonly #isEager: boolean;
  #dial: Dial | NamedDial | null = null;
  /** The credentials to try next if the server refuses the current one, as it may while a secret is being changed. */
  #fallbackCredentials: readonly Credential[] = [];
  #dialledAtMs = 0;
  /** Whether this attempt repeats one that failed while this process was paused. */
  #isRetryAfterPause = false;
  #unsubscribeFromKeyring: (() => void) | undefined;
  #channel: Channel | null = null;
  #readyAtMs = 0;
  #usedAtMs = 0;
  #backoffTimer: TimerHandle | undefined;
  /** Calls that wait for the connection. */
  #unsent: SentRequest[] = [];
  #unsentBytes = 0;
  #connectWaitTimer: TimerHandle | undefined;
  /** Calls that wait for their reply, by id, in the order of their deadlines. */
  readonly #calls = new RingMap<SentRequest>();
  #nextId = 0;
  #rpcTimer: TimerHandle | undefined;
  #rpcTimedOutAtMs = -Infinity;
  #maxRequestBytes: number;
  /** The last failure that was logged, so that it is not logged again. It is "" if there is none. */
  #lastLoggedFailure = "";

  constructor(target: DialTarget, isEager: boolean, owner: ConnectionOwner) {
    this.#target = target;
    this.#clock = pausesOf(target.runtime.clock).clock;
    this.#isEager = isEager;
    this.#owner = owner;
    const { backoffMinMs, backoffMaxMs, maxFrameBytes } = target.limits;
    this.#backoff = new Backoff(forkRandom(target.runtime.random, "transport"), backoffMinMs, backoffMaxMs);
    this.#maxRequestBytes = maxFrameBytes;
    if (isEager) this.#connect();
  }

  get queuedBytes(): number {
    return this.#unsentBytes + (this.#channel?.queuedBytes ?? 0);
  }

  /** The estimated round-trip time, or 0 before the handshake has ended. */
  get roundTripMs(): number {
    return this.#channel?.roundTripMs ?? 0;
  }

  get lastPingMs(): number {
    return this.#channel?.lastPingMs ?? 0;
  }

  /** Whether the connection is ready and the server answers its pings. */
  get isResponsive(): boolean {
    return this.#channel?.missedPings === 0;
  }

  get missedPings(): number {
    return this.#channel?.missedPings ?? 0;
  }

  /** @internal Whether a large reply is arriving, behind which all others wait. */
  get isReceivingReply(): boolean {
    return this.#channel?.isReceivingFrame === true;
  }

  /** @internal Whether a call has reached `rpcTimeoutMs` so recently that its retries may be doing the same. */
  get hasRpcTimedOut(): boolean {
    return this.#clock.now() - this.#rpcTimedOutAtMs < RPC_TIMEOUT_MEMORY * this.#target.limits.rpcTimeoutMs;
  }

  get inFlight(): number {
    return this.#unsent.length + this.#calls.size;
  }

  /**
   * Whether a client has sent no call for `idleMs`, and has no call in flight but those of `backgroundMethod`, a long
   * poll. The channel then pings less often.
   */
  get isUnused(): boolean {
    const { role, limits, backgroundMethod } = this.#target;
    if (role !== "client" || this.#clock.now() - this.#usedAtMs < limits.idleMs) return false;
    for (const [, call] of this.#calls) {
      if (call.method !== backgroundMethod) return false;
    }
    return this.#unsent.length === 0;
  }

  /** Begins to connect, unless there is a connection, or an attempt is in progress or has just failed. */
  open(): void {
    if (this.status === "idle") this.#connect();
  }

  /** @internal Ends the current backoff early. If the next attempt fails too, the backoff keeps growing. */
  skipBackoff(): void {
    if (this.status !== "waiting") return;
    this.#clock.clearTimeout(this.#backoffTimer as TimerHandle);
    this.#afterBackoff();
  }

  /** Sends a call. The call always settles, with null if it cannot be sent. */
  send(call: SentRequest): void {
    if (call.bytes > this.#maxRequestBytes) {
      call.reject(this.#tooLarge(call));
      return;
    }

    this.open();
    const { maxInFlight, maxQueuedBytes, connectWaitMs } = this.#target.limits;
    if (this.inFlight >= maxInFlight || this.queuedBytes + call.bytes > maxQueuedBytes) {
      call.resolve(null);
    } else if (this.#channel !== null) {
      this.#transmit(this.#channel, call);
    } else if (this.status === "connecting") {
      this.#unsent.push(call);
      this.#unsentBytes += call.bytes;
      this.#connectWaitTimer ??= this.#clock.setTimeout(() => this.#abandonUnsent(), connectWaitMs);
    } else {
      call.resolve(null);
    }
  }

  /** Drops the current connection, if there is one. Reconnecting then works as after any other loss. */
  drop(error: Error): void {
    this.#channel?.destroy(error);
  }

  close(): void {
    if (this.status === "closed") return;
    this.status = "closed";
    if (this.#backoffTimer !== undefined) this.#clock.clearTimeout(this.#backoffTimer);
    const error = new DisconnectedError("this end was closed");
    this.#dial?.close(error);
    this.#dial = null;
    this.#abandonCalls();
  }

  #tooLarge(call: SentRequest): EncodeError {
    return new EncodeError(
      `args take ${call.payload.length} bytes; with the rest of the frame ${this.#maxRequestBytes} are allowed; ` +
        "send less at a time, or raise limits.maxFrameBytes, and limits.maxClientFrameBytes for clients, on both sides",
    );
  }

  // ---- the connection -----------------------------------------------------------------------------------------------

  #connect(): void {
    this.#connectWith(this.#target.keyring.credentials());
  }

  /** Begins an attempt with the first of the credentials, and keeps the others as fallbacks. */
  #connectWith(credentials: readonly Credential[]): void {
    const [credential, ...fallbacks] = credentials;
    this.status = "connecting";
    this.#fallbackCredentials = fallbacks;
    this.#dialledAtMs = this.#clock.now();

    // `names` is the DNS cache. If there is one, the host name is resolved through it first.
    const { names } = this.#target;
    this.#dial =
      names === undefined
        ? new Dial(this.#target, credential as Credential, this)
        : new NamedDial(names, this.#target, credential as Credential, this);

    // If a secret is withdrawn, close the connection, because the server may be an impostor that has used it. Any other
    // change may have withdrawn a certificate authority, which the dial checks.
    this.#unsubscribeFromKeyring = this.#target.keyring.onChange((isSecretWithdrawn) => {
      if (isSecretWithdrawn) {
        this.#dial?.close(new DisconnectedError("a credential was withdrawn"));
      } else {
        this.#dial?.checkAuthority();
      }
    });
  }

  /** Called by the dial when its handshake has succeeded. */
  onReady(channel: Channel, welcome: Welcome, called: CalledNode): void {
    this.status = "ready";
    this.#channel = channel;
    this.#isRetryAfterPause = false;
    channel.countIn(this.#target.memory);
    this.#readyAtMs = this.#usedAtMs = this.#clock.now();
    this.#maxRequestBytes = Math.min(welcome.maxFrameBytes, this.#target.limits.maxFrameBytes);
    this.#lastLoggedFailure = "";

    const unsent = this.#takeUnsent();
    for (const call of unsent) {
      if (call.bytes > this.#maxRequestBytes) {
        call.reject(this.#tooLarge(call));
      } else {
        this.#transmit(channel, call);
      }
    }
    this.#owner.onReady(welcome, called);
  }

  /** Called by the dial when its attempt has failed, or its connection has ended. */
  onLost(error: Error): void {
    const wasReady = this.#channel !== null;
    this.#dial = null;
    this.#channel = null;
    this.#unsubscribeFromKeyring?.();

    // If the server has refused the credential, try the next one at once.
    const isAuthRefused = this.status === "connecting" && error instanceof RefusedError && error.reason === "auth";
    if (isAuthRefused && this.#fallbackCredentials.length > 0) return this.#connectWith(this.#fallbackCredentials);

    // If the attempt has failed during a pause of this process, repeat it at once. Never do so twice in a row, so that
    // a process that keeps pausing still learns of a failure.
    if (!this.#isRetryAfterPause && this.#wasInterrupted(error)) {
      this.#isRetryAfterPause = true;
      return this.#connect();
    }
    this.#isRetryAfterPause = false;

    if (this.status !== "closed") {
      this.#startBackoff(wasReady);
      this.#logFailure(error, wasReady);
      this.#owner.onLost(error);
    }
    this.#abandonCalls();
  }

  #startBackoff(wasReady: boolean): void {
    // Reset the backoff only if the connection lasted. A server that accepts and hangs up must not cause a reconnect
    // storm.
    const hasLasted = wasReady && this.#clock.now() - this.#readyAtMs >= this.#target.limits.backoffMaxMs;
    if (hasLasted) this.#backoff.reset();

    // A node redials its peer at once: if the peer has died, the node learns that early, from ECONNREFUSED. Clients
    // keep their backoff, because thousands of them may reconnect together.
    const redialsAtOnce = hasLasted && this.#isEager && this.#target.role === "peer";
    const delayMs = redialsAtOnce ? 0 : this.#backoff.next();
    this.status = "waiting";
    this.#backoffTimer = this.#clock.setTimeout(() => this.#afterBackoff(), delayMs);
  }

  /**
   * Whether a client's attempt has failed during a pause of its own process. Both sides time a handshake out, so that
   * failure says nothing about the server.
   */
  #wasInterrupted(error: Error): boolean {
    const { role, runtime } = this.#target;
    if (role !== "client" || this.status !== "connecting" || !(error instanceof DisconnectedError)) return false;
    return pausesOf(runtime.clock).pausedSince(this.#dialledAtMs) > 0;
  }

  #afterBackoff(): void {
    this.#backoffTimer = undefined;
    if (this.#isEager) {
      this.#connect();
    } else {
      this.status = "idle";
    }
  }

  /** Logs a connection failure, but not the same error again for each further attempt. */
  #logFailure(error: Error, wasReady: boolean): void {
    // A host name often appears in DNS only once its machine has started. Until then resolvers alternate between the
    // two codes of `DNS_FAILURE`. So those count as one kind, whether the code is the error's cause, or is only quoted
    // in its message.
    const code = (error.cause as NodeJS.ErrnoException | undefined)?.code ?? "";
    const isUnresolved = DNS_FAILURE.test(code);
    const kind = isUnresolved ? "unresolved" : error.message.replace(DNS_FAILURE, "");
    if (!wasReady && this.#lastLoggedFailure === kind) return;
    this.#lastLoggedFailure = kind;

    const { host, port, logger } = this.#target;
    if (isUnresolved) {
      logger.info({ host, port, code }, `the name ${host} does not resolve yet; retrying the DNS lookup`);
    } else if (error instanceof RefusedError) {
      logger.error({ err: error, host, port }, "the connection was refused");
    } else {
      logger.warn({ err: error, host, port }, wasReady ? "the connection was lost" : "no connection");
    }
  }

  /** Resolves all pending calls with null. */
  #abandonCalls(): void {
    this.#abandonUnsent();
    if (this.#rpcTimer !== undefined) this.#clock.clearTimeout(this.#rpcTimer);
    this.#rpcTimer = undefined;
    const calls = [...this.#calls];
    this.#calls.clear();
    for (const [, call] of calls) call.resolve(null);
  }

  #abandonUnsent(): void {
    for (const call of this.#takeUnsent()) call.resolve(null);
  }

  #takeUnsent(): SentRequest[] {
    if (this.#connectWaitTimer !== undefined) this.#clock.clearTimeout(this.#connectWaitTimer);
    this.#connectWaitTimer = undefined;
    const unsent = this.#unsent;
    this.#unsent = [];
    this.#unsentBytes = 0;
    return unsent;
  }

  // ---- the calls ----------------------------------------------------------------------------------------------------

  #transmit(channel: Channel, call: SentRequest): void {
    const id = this.#nextId;
    this.#nextId = (id + 1) >>> 0;
    const { rpcTimeoutMs } = this.#target.limits;
    this.#usedAtMs = this.#clock.now();
    call.deadlineMs = this.#usedAtMs + rpcTimeoutMs;
    this.#calls.set(id, call);
    this.#rpcTimer ??= this.#clock.setTimeout(this.#onRpcTimeout, rpcTimeoutMs);
    channel.send(FrameKind.request, id, call.route, call.payload);
  }

  /** One timer serves all calls: it fires at the oldest call's deadline, and is then set for the next oldest. */
  readonly #onRpcTimeout = (): void => {
    this.#rpcTimer = undefined;
    const nowMs = this.#clock.now();
    for (const [id, call] of this.#calls) {
      if (call.deadlineMs > nowMs) {
        this.#rpcTimer = this.#clock.setTimeout(this.#onRpcTimeout, call.deadlineMs - nowMs);
        return;
      }

      // These methods are exempt from the timeout. Their calls stay in flight past their deadline.
      if (call.method === this.#target.backgroundMethod || this.#target.isUntimed?.(call.method)) continue;
      this.#calls.delete(id);
      this.#rpcTimedOutAtMs = nowMs;
      call.resolve(null);
    }
  };

  onFrame(kind: number, id: number, body: Buffer): void {
    // Decode the body even if the call has timed out, so that a server that sends garbage is disconnected.
    switch (kind) {
      case FrameKind.reply: {
        // A connection that forwards a client's requests passes the replies on undecoded.
        const reply = this.#target.onBehalfOf === undefined ? decodeBody(body) : Buffer.from(body);
        this.#take(id)?.resolve(reply);
        return;
      }
      case FrameKind.error: {
        const error = decodeError(body);
        this.#take(id)?.reject(error);
        return;
      }
      case FrameKind.busy:
        this.#take(id)?.resolve(null);
        return;
      default:
        throw new FrameError(`expected a reply, got a frame of kind ${kind}`);
    }
  }

  /** Removes and returns a pending call. Returns undefined for a late reply to a call that has timed out. */
  #take(id: number): SentRequest | undefined {
    const call = this.#calls.get(id);
    if (call !== undefined) this.#calls.delete(id);
    return call;
  }
}

const decodeBody = (body: Buffer): unknown => decodeSent(body, "a reply cannot be decoded");

const REMOTE_CODES: readonly string[] = [
  "BAD_METHOD",
  "UNKNOWN_SERVICE",
  "UNKNOWN_METHOD",
  "HANDLER_FAILED",
  "BAD_REPLY",
] satisfies RemoteErrorCode[];

function decodeError(body: Buffer): RemoteError {
  const value = decodeBody(body);
  if (!Array.isArray(value)) throw new FrameError("an error reply must be an array");
  const [code, message] = value as unknown[];
  if (typeof code !== "string" || !REMOTE_CODES.includes(code) || typeof message !== "string") {
    throw new FrameError("an error reply must hold a known code and a message");
  }
  return new RemoteError(code as RemoteErrorCode, message);
}
