// One connection to the etcd port, over HTTP/1.1 or HTTP/2: its open calls, its timeouts and its graceful close.
//
// A *holder* is the name under which a call or connection counts against the shared limits: its user, or else its
// address.
//
// A request that is not admitted as a call, because it is refused or asks for a page such as /health, gets a *reply*.
// It has no `Exchange`, so the connection accounts for the reply's memory.

import type { X509Certificate } from "node:crypto";
import type { ServerHttp2Session } from "node:http2";
import type { Socket } from "node:net";

import { holderOf, type Chain } from "../../transport/index.js";
import { EtcdError, Status } from "../errors.js";
import type { Evictable } from "./budget.js";
import type { Exchange, PortContext } from "./exchange.js";
import { callBytesOf } from "./limits.js";
import type { Link } from "./links.js";

const MALFORMED =
  "an etcd client's first request did not arrive, perhaps because Node refused it as malformed HTTP/2; if that " +
  "client uses etcd's Go client 3.5.0, whose :authority header Node refuses, upgrade it to 3.5.1 or later";
/** The `errno` of a session that nghttp2 has closed because its client broke the protocol. */
const NGHTTP2_ERR_PROTO = -505;

/** The listener creates a `Connection` for each socket that it accepts. */
export class Connection implements Evictable {
  /** The TCP socket, also below TLS. */
  readonly socket: Socket;
  readonly id: string;
  readonly address: string;
  /**
   * The address has two holders, so that its unauthenticated calls, such as logins, do not use up the share of the
   * authenticated ones that have no user name, as in a cluster without users.
   */
  readonly unauthenticatedHolder: string;
  readonly namelessHolder: string;
  /** The holder of its first authenticated call, or `unauthenticatedHolder` before that. */
  holder: string;
  /** Whether the client has connected to a loopback address without TLS. */
  readonly isPlainLoopback: boolean;
  readonly calls = new Set<Exchange>();
  /** The client's certificates, if the port has verified them. */
  chain: Chain = [];
  session: ServerHttp2Session | undefined;
  /** Whether the HTTP/2 preface or the headers of an HTTP/1.1 request have arrived. */
  isEstablished = false;
  isHttp2 = false;
  /** Whether a call on this connection has been authenticated. */
  hasAuthenticated = false;
  idleSinceMs: number;
  /** The memory of the unfinished replies. */
  replyBytes = 0;
  readonly #context: PortContext;
  /** The unfinished replies, with the memory of each. */
  readonly #replies = new Map<Link, number>();
  /** The time since which none of the replies has finished. */
  #repliesSinceMs = 0;
  #drainingSinceMs: number | undefined;
  /** Whether a draining connection has had the last request that it may serve. */
  #refusesRequests = false;
  /** Whether a request has arrived, or `reportIfMalformed` has nothing more to report. */
  #hasSeenRequest = false;
  /** Answers the client's HTTP/2 handshake. It is set while the listener holds the connection. */
  #answerHandshake: (() => void) | undefined;

  constructor(socket: Socket, isTls: boolean, context: PortContext) {
    this.socket = socket;
    this.address = socket.remoteAddress ?? "";
    this.id = idOf(socket);
    this.holder = this.unauthenticatedHolder = holderOf(undefined, this.address);
    this.namelessHolder = holderOf("", this.address);
    this.isPlainLoopback = !isTls && this.isLoopback;
    this.#context = context;
    this.idleSinceMs = context.clock.now();
  }

  get certificate(): X509Certificate | undefined {
    return this.chain[0];
  }

  get isLoopback(): boolean {
    return /^(::1$|(::ffff:)?127\.)/.test(this.socket.localAddress ?? "");
  }

  get isDraining(): boolean {
    return this.#drainingSinceMs !== undefined;
  }

  get isHeld(): boolean {
    return this.#answerHandshake !== undefined;
  }

  /** Keeps the client waiting for its HTTP/2 handshake, until `resumeHandshake` calls `answer`. */
  holdHandshake(answer: () => void): void {
    this.#answerHandshake = answer;
    // A request that its client has cancelled during the wait would look like one that Node has refused.
    this.#hasSeenRequest = true;
  }

  resumeHandshake(): void {
    const answer = this.#answerHandshake;
    if (answer === undefined || this.socket.destroyed) return;
    this.#answerHandshake = undefined;
    // The client has not caused the delay, so the handshake's timeout begins again.
    this.idleSinceMs = this.#context.clock.now();
    answer();
  }

  /**
   * Closes the connection gracefully, because the node no longer trusts its certificate's authority. Unary calls may
   * finish, and streams end with status 14 (unavailable), after which etcd's clients resume them. GOAWAY makes a gRPC
   * client send its further calls on a new connection. HTTP/1.1 has no such message, so one more request is served,
   * with "Connection: close".
   */
  drain(): void {
    if (this.isDraining) return;
    // A held connection has no calls to finish, and no session that could send GOAWAY.
    if (this.isHeld) return this.destroy();
    this.#drainingSinceMs = this.idleSinceMs = this.#context.clock.now();
    // HTTP/2 refuses requests from now on, and HTTP/1.1 after one more (`takeRequest`).
    this.#refusesRequests = this.isHttp2;
    if (this.session?.destroyed === false) this.session.goaway();
    this.endStreams();
  }

  endStreams(): void {
    const reason = "kvraft: the authority of this connection's certificate was withdrawn; connect again";
    for (const call of this.calls) if (call.method.isStream) call.end(new EtcdError(Status.unavailable, reason));
  }

  /** Returns whether a request that has just arrived may be served. */
  takeRequest(): boolean {
    this.#hasSeenRequest = true;
    if (this.socket.destroyed || this.#refusesRequests) return false;
    // This is the last request that a draining connection serves.
    if (this.isDraining) this.#refusesRequests = true;
    return true;
  }

  /**
   * Logs a hint if node:http2 has refused the connection's first request. How it refuses depends on its build. With
   * nghttp2 1.67 and 1.68, the session fails with `sessionError`, which does not name the header. Other versions reset
   * the request without an event, so the only trace is a stream that has never arrived.
   */
  reportIfMalformed(sessionError?: NodeJS.ErrnoException): void {
    if (this.#hasSeenRequest) return;
    const hasProtocolError = sessionError?.errno === NGHTTP2_ERR_PROTO;
    // Stream ids start at 1, so any other id than 0 means that node:http2 has processed a request.
    const hasSwallowedRequest = Boolean(this.session?.state.lastProcStreamID);
    if (!hasProtocolError && !hasSwallowedRequest) return;

    this.#hasSeenRequest = true;
    this.#context.logger.warn({ address: this.address }, MALFORMED);
  }

  readonly onCallClosed = (call: Exchange): void => {
    this.calls.delete(call);
    if (this.calls.size === 0) this.idleSinceMs = this.#context.clock.now();
  };

  /**
   * Counts a reply against the port's memory budget until it has been sent. A client that does not read can delay that.
   */
  trackReply(link: Link): void {
    const { clock } = this.#context;
    if (this.#replies.size === 0) this.#repliesSinceMs = clock.now();
    this.#replies.set(link, 0);
    link.onClose(() => {
      this.chargeReply(link, -(this.#replies.get(link) ?? 0));
      if (this.#replies.delete(link)) this.#repliesSinceMs = clock.now();
    });
    this.chargeReply(link, callBytesOf(link.headers));
  }

  /** Adds to the memory of a tracked reply. Does nothing if the reply has finished. */
  chargeReply(link: Link, bytes: number): void {
    const charged = this.#replies.get(link);
    if (charged === undefined) return;
    this.#replies.set(link, charged + bytes);
    this.replyBytes += bytes;
    this.#context.budget.changeBuffered(bytes);
  }

  /** Ranks the connection for eviction when the buffers are full: the bytes of its replies, times their wait. */
  costAt(nowMs: number): number {
    return this.replyBytes * (nowMs - this.#repliesSinceMs);
  }

  /**
   * Returns the time since which the connection has had no call, or Infinity while it has one. At its limit of
   * connections, the node uses this to choose one to close (transport/limits/connection-budget.ts).
   */
  unusedSinceMs(): number {
    return this.calls.size === 0 ? this.idleSinceMs : Infinity;
  }

  evict(): void {
    this.destroy();
  }

  /** Enforces the timeouts. */
  check(nowMs: number, isLeaderLost: boolean): void {
    const { stallMs, drainMs } = this.#context.limits;
    this.reportIfMalformed();
    if (this.#drainingSinceMs !== undefined) {
      if (nowMs - this.#drainingSinceMs >= drainMs) return this.destroy();
      // `drain` has missed any stream whose caller was still being authenticated, so end the streams again.
      this.endStreams();
    }

    if (this.#replies.size > 0 && nowMs - this.#repliesSinceMs >= stallMs) return this.destroy();
    for (const call of this.calls) call.check(nowMs, isLeaderLost);
    if (this.calls.size === 0 && nowMs - this.idleSinceMs >= this.#idleTimeoutMs) this.destroy();
  }

  /** How long the connection may be without calls. */
  get #idleTimeoutMs(): number {
    const { handshakeMs, idleMs, closeGraceMs } = this.#context.limits;
    if (this.isHeld) return Infinity;
    if (!this.isEstablished) return handshakeMs;
    // gRPC clients expect an idle connection to stay open.
    if (this.isHttp2) return Infinity;
    return this.isDraining ? closeGraceMs : idleMs;
  }

  destroy(): void {
    for (const call of this.calls) call.close();
    this.#context.budget.changeBuffered(-this.replyBytes);
    this.replyBytes = 0;
    this.#replies.clear();
    this.session?.destroy();
    this.socket.destroy();
  }
}

/** Identifies a connection. A TLS socket has the same id as the TCP socket below it. */
export function idOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
