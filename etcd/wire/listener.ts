// The listener of the etcd port: it accepts connections, hands each to the HTTP/1.1 or the HTTP/2 server, and enforces
// the timeouts.
//
// Without TLS, the first bytes decide (preface.ts). With TLS, ALPN decides. Only the TCP server listens, so Node's own
// HTTP timeouts do not run. One periodic sweep enforces all timeouts instead, so no call needs its own timer.
//
// After a restart, the listener *holds* gRPC clients: it accepts their connections, but answers their HTTP/2 handshake
// only when the node has caught up, or after a short time (../restart.ts).

import { createServer as createHttp1Server } from "node:http";
import { createServer as createHttp2Server, type Http2Server, type ServerHttp2Session } from "node:http2";
import { createServer, type AddressInfo, type Socket } from "node:net";
import { createServer as createTlsServer, type Server as TlsServer, type TLSSocket } from "node:tls";

import { poll, Shares, type Clock, type TimerHandle } from "../../runtime/index.js";
import {
  certificateRefusal,
  chainOf,
  handshakeFailure,
  listenOn,
  RateLimitedLogger,
  serverTls,
} from "../../transport/index.js";
import type {
  ConnectionBudget,
  HandshakeFailure,
  Keyring,
  Logger,
  Memory,
  TransportTls,
} from "../../transport/index.js";
import type { Services } from "../rpc.js";
import { Budget, type Evictable } from "./budget.js";
import { Connection, idOf } from "./connection.js";
import { Connections } from "./connections.js";
import { REQUEST_LIMITS } from "./decoding.js";
import type { Exchange, OnCall, PortContext } from "./exchange.js";
import { CALL_BYTES, WIRE_LIMITS, type WireLimits } from "./limits.js";
import { Http1Link, Http2Link, ignore, type Link } from "./links.js";
import type { MetricsSource } from "./pages.js";
import { readPreface } from "./preface.js";
import { Router, type Leadership } from "./router.js";
import { makeWireSlicer } from "./slices.js";
import { SlowResponses } from "./slow-responses.js";

/** While the hold is on, the port does not answer the HTTP/2 handshake of a client that may be gRPC's. */
export interface GrpcHold {
  readonly isOn: () => boolean;
  /** Resolves once the hold is off for good. */
  readonly ended: Promise<void>;
}

export interface ListenOptions extends Leadership {
  readonly host: string;
  readonly port: number;
  /**
   * If it has `tls`, the port uses TLS, and a client may present a certificate. The services see it only if `ca` has
   * signed it.
   */
  readonly keyring?: Keyring | undefined;
  /** The host names that JSON clients may use on loopback, besides IP addresses, localhost and `host`. */
  readonly names?: readonly string[] | undefined;
  readonly services: Services;
  /** The version of etcd that `/version` reports. */
  readonly version: string;
  readonly grpcHold?: GrpcHold | undefined;
  /** Streams with `hasleader: true` end after `hasLeader` has been false for this long. Default 3000. */
  readonly leaderLossMs?: number | undefined;
  /**
   * The node's memory budget, which this port shares with the native transport. The transport must already have set
   * `memory.onFull`, its handler for an exceeded budget, because this port wraps that handler (budget.ts).
   */
  readonly memory: Memory;
  /** Limits the number of open connections. */
  readonly connectionBudget: ConnectionBudget;
  /** Returns the bytes that the store has overwritten or deleted so far. See slow-responses.ts. */
  readonly replacedBytes?: (() => number) | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onCall?: OnCall | undefined;
  readonly metrics?: MetricsSource | undefined;
  readonly limits?: Partial<WireLimits> | undefined;
}

export interface WireServer {
  readonly address: { readonly host: string; readonly port: number };
  /** The number of open connections. */
  readonly connections: number;
  /** Ends all open streams with an error. */
  endStreams(error: Error): void;
  /**
   * Ends streams with status 14 (unavailable), gives unary calls up to `timeoutMs` to finish, and closes all
   * connections.
   */
  close(timeoutMs?: number): Promise<void>;
}

/** Serves etcd's API over gRPC and JSON on one port. @throws ListenError */
export async function listen(options: ListenOptions): Promise<WireServer> {
  const listener = new Listener(options);
  await listener.listen();
  return listener;
}

/** In the order of preference. */
const ALPN_PROTOCOLS = ["h2", "http/1.1"];
const SWEEP_MS = 100;
const CLOSE_POLL_MS = 5;
/** TCP keep-alive probes start after this idle time. They detect clients that have vanished with an open watch. */
const KEEP_ALIVE_MS = 30_000;
/**
 * The flow control window of a whole HTTP/2 connection. The default of 64 KiB would let one upload delay all other
 * calls.
 */
const CONNECTION_WINDOW_BYTES = 4 << 20;
const MAX_HEADER_BYTES = 16 << 10;
/**
 * Node closes a connection that cancels too many streams, as a defense against rapid reset attacks. Its default of 1000
 * at once and 33 per second is too low for a client whose calls all time out together. Node 20 ignores these options.
 */
const CANCELLATIONS = { streamResetBurst: 2 * WIRE_LIMITS.maxCallsPerConnection, streamResetRate: 2000 };

/**
 * Node refuses new streams once an HTTP/2 session exceeds `maxSessionMemory`. That limit lies this far above the node's
 * memory budget, so that the budget is reached first.
 */
const SESSION_MEMORY_MARGIN_MB = 64;

/** `evictables` lists the calls and connections among which the port chooses when the node's memory is full. */
function makeContext(options: ListenOptions, logger: Logger, evictables: () => Iterable<Evictable>): PortContext {
  const { services, version, clock, memory, onCall, replacedBytes = () => 0 } = options;
  const limits = { ...WIRE_LIMITS, ...options.limits };
  // Evicting a call frees its buffers, but not its fixed memory (`CALL_BYTES`). So the number of calls is limited
  // such that their fixed memory takes at most half of the node's memory budget.
  const maxCalls = Math.min(limits.maxCalls, Math.floor(memory.maxBytes / 2 / CALL_BYTES));
  return {
    services,
    version,
    clock,
    logger,
    limits,
    requestLimits: { ...REQUEST_LIMITS, bytes: limits.maxRequestBytes },
    budget: new Budget(memory, clock, evictables),
    onCall,
    calls: new Shares(maxCalls),
    slowResponses: new SlowResponses<Exchange>(replacedBytes, memory.responses.limit),
    decoding: makeWireSlicer(),
    encoding: makeWireSlicer(),
  };
}

class Listener implements WireServer {
  address = { host: "", port: 0 };
  readonly #options: ListenOptions;
  readonly #logger: RateLimitedLogger;
  readonly #context: PortContext;
  readonly #router: Router;
  readonly #tcp = createServer({ noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS });
  readonly #http1 = createHttp1Server({ keepAliveTimeout: 0, maxHeaderSize: MAX_HEADER_BYTES });
  readonly #http2: Http2Server;
  readonly #tls: TlsServer | undefined;
  readonly #connections: Connections;
  #unfollowKeyring: (() => void) | undefined;
  #timer: TimerHandle | undefined;
  /** When a sweep first found no leader. Undefined while there is a leader, or no connection. */
  #leaderlessSinceMs: number | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: ListenOptions) {
    const { clock, memory, keyring, names = [] } = options;
    this.#options = options;
    this.#tls = keyring?.tls && this.#createTls(keyring);
    this.#logger = new RateLimitedLogger(options.logger, clock);
    this.#context = makeContext(options, this.#logger, () => [...this.#calls(), ...this.#connections.values()]);
    this.#connections = new Connections(this.#context, options.connectionBudget);
    const leadership: Leadership = options;
    this.#router = new Router(this.#context, this.#connections, leadership, [options.host, ...names], options.metrics);

    this.#http2 = createHttp2Server({
      ...CANCELLATIONS,
      maxSessionMemory: Math.ceil(memory.maxBytes / 1e6) + SESSION_MEMORY_MARGIN_MB,
      settings: {
        maxConcurrentStreams: this.#context.limits.maxCallsPerConnection,
        maxHeaderListSize: MAX_HEADER_BYTES,
      },
    });
    void options.grpcHold?.ended.then(() => {
      for (const connection of this.#connections.values()) connection.resumeHandshake();
    });
    this.#tcp.on("connection", (socket) => this.#accept(socket));
    this.#http1.on("request", (request, response) => {
      const connection = this.#connections.get(idOf(request.socket));
      if (connection === undefined) return void request.socket.destroy();
      connection.isEstablished = true;
      connection.idleSinceMs = clock.now();
      if (connection.isDraining) response.shouldKeepAlive = false;
      this.#route(new Http1Link(request, response), connection);
    });
  }

  get connections(): number {
    return this.#connections.size;
  }

  async listen(): Promise<void> {
    const { host, port, keyring } = this.#options;
    if (this.#tls !== undefined) this.#unfollowKeyring = keyring?.onChange(() => this.#reloadCertificates(keyring));
    try {
      await listenOn(this.#tcp, { host, port });
    } catch (error) {
      this.#unfollowKeyring?.();
      this.#context.budget.close();
      throw error;
    }
    const bound = this.#tcp.address() as AddressInfo;
    this.address = { host: bound.address, port: bound.port };
  }

  #createTls(keyring: Keyring): TlsServer {
    // gRPC needs HTTP/2. So a client that also offers HTTP/1.1, as curl and Prometheus do, is never held.
    const offersHttp1 = new WeakSet<TLSSocket>();
    const server = createTlsServer({
      ...serverTls(keyring.tls as TransportTls),
      ALPNCallback(this: TLSSocket, { protocols }) {
        if (protocols.includes("http/1.1")) offersHttp1.add(this);
        return ALPN_PROTOCOLS.find((protocol) => protocols.includes(protocol));
      },
    });
    server.on("tlsClientError", (error, socket) => {
      this.#logHandshake(handshakeFailure(error, socket));
      socket.destroy();
    });
    return server.on("secureConnection", (socket: TLSSocket) => {
      // The TLS socket needs its own error handler, besides that of the TCP socket.
      socket.on("error", ignore);
      const connection = this.#connections.get(idOf(socket));
      if (connection === undefined) return void socket.destroy();

      socket.disableRenegotiation();
      const chain = chainOf(socket);
      const refusal = certificateRefusal(socket, chain, keyring);
      // The connection stays open without the certificate, so that the client gets a status instead of a reset.
      if (refusal === null) {
        connection.chain = chain;
      } else if (chain.length > 0) {
        this.#logHandshake(refusal);
      }

      if (socket.alpnProtocol !== "h2") {
        this.#http1.emit("connection", socket);
      } else if (offersHttp1.has(socket)) {
        this.#serveHttp2(socket, connection);
      } else {
        this.#answerGrpc(connection, () => this.#serveHttp2(socket, connection));
      }
    });
  }

  #logHandshake(failure: HandshakeFailure | null): void {
    if (failure !== null) this.#logger.warn(failure, "a TLS handshake on the etcd port failed");
  }

  /** Switches to reloaded certificates, and drains the connections whose certificates are no longer trusted. */
  #reloadCertificates(keyring: Keyring): void {
    this.#tls?.setSecureContext(serverTls(keyring.tls as TransportTls));
    for (const connection of this.#connections.values()) if (!keyring.stillTrusts(connection.chain)) connection.drain();
  }

  #accept(socket: Socket): void {
    socket.on("error", ignore);
    if (socket.remoteAddress === undefined) return void socket.destroy();
    const connection = new Connection(socket, this.#tls !== undefined, this.#context);
    this.#connections.add(connection);
    this.#timer ??= this.#context.clock.setTimeout(this.#sweep, SWEEP_MS);
    if (this.#tls === undefined) {
      this.#detectProtocol(socket, connection);
    } else {
      this.#tls.emit("connection", socket);
    }
  }

  /** Hands a connection without TLS to the HTTP/2 or the HTTP/1.1 server, according to its first bytes. */
  #detectProtocol(socket: Socket, connection: Connection): void {
    readPreface(socket, {
      onGoOpening: (answer) => this.#answerGrpc(connection, answer),
      // `readPreface` answers Go's gRPC client itself until its first request. That client may stay idle before the
      // request, so the handshake's timeout must no longer apply.
      onAcknowledged: () => {
        connection.isHttp2 = true;
        connection.isEstablished = true;
      },
      onProtocol: (isHttp2) => {
        if (isHttp2) return this.#answerGrpc(connection, () => this.#serveHttp2(socket, connection));
        this.#http1.emit("connection", socket);
        socket.resume();
      },
    });
  }

  /** Answers the HTTP/2 handshake of a client that may be gRPC's: now, or when the port stops holding such clients. */
  #answerGrpc(connection: Connection, answer: () => void): void {
    if (this.#options.grpcHold?.isOn() === true) {
      connection.holdHandshake(answer);
    } else {
      answer();
    }
  }

  #serveHttp2(socket: Socket, connection: Connection): void {
    // The server emits the session before `emit` returns.
    this.#http2.once("session", (session: ServerHttp2Session) => {
      connection.session = session;
      connection.isHttp2 = true;
      session.on("stream", (stream, headers) => this.#route(new Http2Link(stream, headers), connection));

      // Each sweep checks the session's state for a refused first request. But a client may leave before the next
      // sweep, and a closed session has no state. So check also when the client acknowledges the server's settings, and
      // when it announces that it leaves.
      for (const event of ["localSettings", "goaway"]) session.once(event, () => connection.reportIfMalformed());
      session.once("error", (error: Error) => connection.reportIfMalformed(error));

      session.once("remoteSettings", () => {
        connection.isEstablished = true;
        if (!session.destroyed) session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
      });
    });
    this.#http2.emit("connection", socket);
  }

  #route(link: Link, connection: Connection): void {
    try {
      // A parser may still deliver requests after its connection has been evicted.
      const mayServe = connection.takeRequest();
      if (mayServe) {
        this.#router.route(link, connection);
      } else {
        link.reset();
      }
      if (connection.isDraining) connection.endStreams();
    } catch (error) {
      this.#logger.error({ err: error }, "an etcd request could not be handled");
      link.reset();
    }
  }

  *#calls(): Generator<Exchange> {
    for (const connection of this.#connections.values()) yield* connection.calls;
  }

  /** Runs while there are connections. */
  readonly #sweep = (): void => {
    const { clock, budget } = this.#context;
    const { hasLeader, leaderLossMs = 3000 } = this.#options;
    const nowMs = clock.now();
    const isIdle = this.#connections.size === 0;
    this.#timer = isIdle ? undefined : clock.setTimeout(this.#sweep, SWEEP_MS);

    // The leader counts as lost once every sweep for `leaderLossMs` has found none.
    let isLeaderLost = false;
    if (isIdle || hasLeader()) {
      this.#leaderlessSinceMs = undefined;
    } else {
      this.#leaderlessSinceMs ??= nowMs;
      isLeaderLost = nowMs - this.#leaderlessSinceMs >= leaderLossMs;
    }

    for (const connection of this.#connections.values()) connection.check(nowMs, isLeaderLost);
    this.#connections.limitReplies();
    for (const call of this.#context.slowResponses.excess()) {
      call.evict("its client reads slowly while the keys change");
    }
    if (budget.isExceeded) budget.shed();
  };

  endStreams(error: Error): void {
    for (const call of this.#calls()) if (call.method.isStream) call.end(error);
  }

  close(timeoutMs = this.#context.limits.closeGraceMs): Promise<void> {
    return (this.#closing ??= this.#close(timeoutMs));
  }

  async #close(timeoutMs: number): Promise<void> {
    const { clock, budget, limits } = this.#context;
    this.#router.close();
    this.#unfollowKeyring?.();
    const closed = new Promise((resolve) => this.#tcp.close(resolve));

    for (const connection of this.#connections.values()) if (connection.isHeld) connection.destroy();

    // GOAWAY sends gRPC clients to another node, and lets their open calls finish.
    for (const { session } of this.#connections.values()) session?.close();
    for (const call of this.#calls()) if (call.method.isStream) call.stop();
    await this.#waitWhile(() => [...this.#calls()].some((call) => !call.isOver), timeoutMs);

    // Stop the calls that remain, and give the last responses time to be sent.
    for (const call of this.#calls()) call.stop();
    const isSending = ({ session, calls }: Connection): boolean => calls.size > 0 || session?.destroyed === false;
    await this.#waitWhile(() => [...this.#connections.values()].some(isSending), limits.closeGraceMs);

    for (const connection of this.#connections.values()) connection.destroy();
    await closed;
    // The server closes before its sockets emit `close`, which releases their memory.
    await this.#waitWhile(() => this.#connections.size > 0, limits.closeGraceMs);
    if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
    budget.close();
    this.#logger.close();
  }

  /**
   * Polls a condition for up to `timeoutMs`. It counts the polls, so that a stall of the process does not shorten the
   * wait.
   */
  async #waitWhile(condition: () => boolean, timeoutMs: number): Promise<void> {
    let pollsLeft = timeoutMs / CLOSE_POLL_MS;
    await poll(this.#context.clock, { intervalMs: CLOSE_POLL_MS }, () => pollsLeft-- <= 0 || !condition());
  }
}
