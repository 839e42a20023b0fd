import type { X509Certificate } from "node:crypto";
import type { ServerHttp2Session } from "node:http2";
import type { Socket } from "node:net";

import type { Evictable } from "./budget.js";
import type { Exchange, Host } from "./exchange.js";
import { CALL_BYTES } from "./limits.js";
import type { Link } from "./links.js";

/** A client's connection and its open calls. */
export class Connection implements Evictable {
  /** The TCP socket, also below TLS. */
  readonly socket: Socket;
  readonly address: string;
  /** Whether the client has connected to a loopback address without TLS. */
  readonly isPlainLoopback: boolean;
  readonly calls = new Set<Exchange>();
  certificate: X509Certificate | undefined;
  session: ServerHttp2Session | undefined;
  /** Whether the HTTP/2 preface or the headers of an HTTP/1.1 request have arrived. */
  isEstablished = false;
  isHttp2 = false;
  /** Whether a call on this connection has passed `identify`. */
  hasAuthenticated = false;
  idleSinceMs: number;
  readonly #host: Host;
  /** The unfinished responses that belong to no call, such as refusals, and the time since which none of them has finished. */
  readonly #replies = new Set<Link>();
  #repliesSinceMs = 0;

  constructor(socket: Socket, isTls: boolean, host: Host) {
    this.socket = socket;
    this.address = socket.remoteAddress ?? "";
    this.isPlainLoopback = !isTls && /^(::1$|(::ffff:)?127\.)/.test(socket.localAddress ?? "");
    this.#host = host;
    this.idleSinceMs = host.clock.now();
  }

  readonly onCallClosed = (call: Exchange): void => {
    this.calls.delete(call);
    if (this.calls.size === 0) this.idleSinceMs = this.#host.clock.now();
  };

  /** Charges a request that is not a call until its response is complete, which a client that does not read can delay. */
  trackReply(link: Link): void {
    const { budget, clock } = this.#host;
    if (this.#replies.size === 0) this.#repliesSinceMs = clock.now();
    this.#replies.add(link);
    link.onClose(() => {
      if (!this.#replies.delete(link)) return;
      this.#repliesSinceMs = clock.now();
      budget.changeBuffered(-CALL_BYTES);
    });
    budget.changeBuffered(CALL_BYTES);
  }

  costAt(nowMs: number): number {
    return this.#replies.size * CALL_BYTES * (nowMs - this.#repliesSinceMs);
  }

  evict(): void {
    this.destroy();
  }

  /** Enforces the timeouts. An idle HTTP/2 connection stays open, as gRPC clients expect. */
  check(nowMs: number, isLeaderLost: boolean): void {
    const { handshakeMs, idleMs, stallMs } = this.#host.limits;
    if (this.#replies.size > 0 && nowMs - this.#repliesSinceMs >= stallMs) return this.destroy();
    for (const call of this.calls) call.check(nowMs, isLeaderLost);
    const timeoutMs = !this.isEstablished ? handshakeMs : this.isHttp2 ? Infinity : idleMs;
    if (this.calls.size === 0 && nowMs - this.idleSinceMs >= timeoutMs) this.destroy();
  }

  destroy(): void {
    for (const call of this.calls) call.close();
    this.#host.budget.changeBuffered(-this.#replies.size * CALL_BYTES);
    this.#replies.clear();
    this.session?.destroy();
    this.socket.destroy();
  }
}

/**
 * Chooses the connection that makes room for a new one: the oldest unauthenticated one of the host that has the most of those, or
 * else the one that has been idle for longest. Returns undefined if all are authenticated and busy.
 */
export function chooseVictim(connections: Iterable<Connection>): Connection | undefined {
  const strangers = new Map<string, Connection[]>();
  let most: Connection[] = [];
  let idlest: Connection | undefined;
  for (const connection of connections) {
    if (!connection.hasAuthenticated) {
      const ofHost = strangers.get(connection.address) ?? [];
      strangers.set(connection.address, ofHost);
      if (ofHost.push(connection) > most.length) most = ofHost;
    } else if (connection.calls.size === 0 && connection.idleSinceMs < (idlest?.idleSinceMs ?? Infinity)) {
      idlest = connection;
    }
  }
  return most[0] ?? idlest;
}
