// The serving side of the transport. `listen` opens a node's TCP or TLS port, for peers and clients alike. This file
// keeps what all connections share: the limits, the credentials and the graceful shutdown. Each accepted connection
// becomes a `Session` (session.ts).

import type { AddressInfo } from "node:net";
import type { Server as TlsServer, TLSSocket } from "node:tls";

import type { Caller, Services } from "../labrpc/internal.js";
import { closeOptionsOf, heaviestGroup, InvalidArgumentError, portNumber, timeOfDay } from "../runtime/index.js";
import type { CallOptions, Listener, Socket } from "../runtime/index.js";
import type { AuthPolicy, NodeCertificates, Users } from "./auth/auth-policy.js";
import { chainOf, type Chain } from "./auth/authorities.js";
import type { ConnectionBudget } from "./limits/connection-budget.js";
import { authorityWithdrawn, DisconnectedError, FrameError, RefusedError } from "./errors.js";
import { MIN_PROTOCOL_VERSION, type Hello, type Role } from "./handshake.js";
import { addressOf, HandshakeLimiter } from "./limits/handshake-limiter.js";
import { checkNodeSecret, type TransportTls } from "./auth/keyring.js";
import { portLimitsOf, type PortLimits } from "./limits/limits.js";
import { listenOn } from "./listening.js";
import { RateLimitedLogger } from "./logger.js";
import { Session, type SessionHost } from "./session.js";
import { checkBind, checkName, resolveEndpoint, type Endpoint, type EndpointOptions } from "./settings.js";
import { FairQueue } from "./limits/fair-queue.js";
import { certificateRefusal, handshakeFailure, serverTls, type HandshakeFailure } from "./tls.js";

/** @internal What a calling node says about itself in its first message. */
export interface PeerClaim {
  readonly advertised: string;
  readonly instanceId: string | null;
  readonly clusterIdentity: string | null;
}

export interface ListenOptions extends EndpointOptions {
  /** The address to bind to. Default 127.0.0.1. An address that other machines can reach needs `tls` or `secret`. */
  host?: string;
  /** The port to bind to. The default, 0, lets the system choose. */
  port?: number;
  /** The address at which others reach this node, if it differs from the bound address. */
  advertise?: { host: string; port?: number };
  nodeId: string;
  /** The services that callers reach by "Service.Method": one set for all callers, or one per role. */
  server: Services | Readonly<Record<Role, Services>>;
  /** The ids of the other nodes. By default, any caller that authenticates as a node is accepted. */
  members?: readonly string[];
  /** @internal Accepts every numeric node id and no other name, for a cluster whose members change. */
  anyNodeId?: boolean;
  /** @internal Limits the callers whose numeric id is no member's. */
  knownNodes?: NodeCertificates | undefined;
  /** @internal Called with the id and the address of each peer that has authenticated. */
  onPeer?: (nodeId: string, advertised: string) => void;
  /** @internal Like `onPeer`, for a node that has authenticated, but is refused because it is of another cluster. */
  onStranger?: (nodeId: string, advertised: string) => void;
  /**
   * @internal Called for a node of another instance, which is refused before it can prove a secret. With TLS, its
   * certificate has been checked.
   */
  onOtherInstance?: (claim: PeerClaim) => void;
  /** @internal Called when the last connection from a peer has closed. */
  onPeerGone?: (nodeId: string) => void;
  /**
   * @internal Called for each client that has authenticated with this node. It is not called for a client whose calls
   * another node forwards.
   */
  onLogin?: ((caller: Caller) => void) | undefined;
  /** @internal The cluster's users. By default, all clients are the same user. */
  users?: Users | undefined;
  /** Allows binding to a non-loopback address without `tls` or `secret`. */
  allowUnauthenticated?: boolean;
  /**
   * Returns the round-trip time to enough other nodes for a majority. Default 0. The longer it is, the more client
   * requests the server admits at once, because a request that waits for the network keeps no node busy.
   */
  roundTripMs?: () => number;
  /**
   * @internal Lets clients address requests to other nodes; see forwarder.ts. `bootId` is a random name of this run of
   * the node, by which a client tells it from a node of another cluster with the same names.
   */
  forwarding?: SessionHost["forwarding"];
  /**
   * @internal The budget that this port shares with the node's other ports. It replaces the defaults of the connection
   * limits.
   */
  connectionBudget?: ConnectionBudget | undefined;
}

/** @inline */
export interface ConnectionInfo {
  readonly role: Role;
  /** The caller's node id or user name, or "" for an anonymous client. */
  readonly name: string;
  readonly remoteAddress: string;
  /** The protocol version that the handshake agreed on. */
  readonly protocol: number;
  readonly ageMs: number;
  /** The number of requests queued or in progress. */
  readonly running: number;
  /** The bytes buffered for incomplete frames, requests and outgoing data. */
  readonly queuedBytes: number;
}

/** A node's listening server, for peers and clients. */
export interface TransportServer {
  /** The bound address. */
  readonly address: { readonly host: string; readonly port: number };
  /** The address at which others should call this node. */
  readonly advertised: { readonly host: string; readonly port: number };
  /** Lists the connections that have finished their handshake. A peer that sends bulk data has two. */
  connections(): ConnectionInfo[];
  /**
   * Disconnects each caller whose login is no longer valid, such as a removed user. `isOver` is asked about every
   * authenticated caller, and returns true to disconnect it. The caller may authenticate again.
   * `names` are those in the certificate by which a client was identified.
   */
  dismiss(isOver: (caller: Caller, names: readonly string[]) => boolean): void;
  /**
   * Shuts down gracefully: refuses new connections and requests, waits for requests in progress until `timeoutMs`
   * (default 1000) or `signal`, then destroys the remaining sockets. It never rejects, and repeated calls share one
   * promise.
   * @throws InvalidArgumentError for invalid options.
   */
  close(options?: CallOptions): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

const DEFAULT_HOST = "127.0.0.1";
const CLOSE_TIMEOUT_MS = 1000;
/**
 * The listen backlog, at Linux's default maximum. If it overflows, as in a flood of unauthenticated connections,
 * legitimate clients wait a second for their retry.
 */
const BACKLOG = 4096;
const DISMISSED = new DisconnectedError("this user was changed or removed");
const WITHDRAWN = new DisconnectedError("a secret was withdrawn");
const CLOSING = new DisconnectedError("this node is closing");

class TcpServer implements TransportServer, SessionHost {
  readonly endpoint: Endpoint;
  readonly nodeId: string;
  readonly authPolicy: AuthPolicy;
  readonly services: Readonly<Record<Role, Services>>;
  readonly fairQueue: FairQueue;
  readonly forwarding: SessionHost["forwarding"];
  /** The budget that all ports of the node share, if any. Outgoing connections that forward requests count in it. */
  readonly connectionBudget: ConnectionBudget | undefined;
  isClosing = false;
  address = { host: "", port: 0 };
  readonly #options: ListenOptions;
  readonly #listener: Listener;
  /** All open sockets, including those still in the TLS handshake. */
  readonly #sockets = new Set<Socket>();
  /** Tracks the sockets that have not finished their handshake. */
  readonly #handshakes: HandshakeLimiter;
  /**
   * The limits on this port's incoming connections. Its clients count in `#limits.budget`, which `portLimitsOf` makes
   * either the shared `connectionBudget` or one for this port alone.
   */
  readonly #limits: PortLimits;
  readonly #logger: RateLimitedLogger;
  readonly #sessions = new Set<Session>();
  #tlsServer: TlsServer | undefined;
  readonly #unsubscribeFromKeyring: () => void;
  #closed: Promise<void> | undefined;
  /** During a shutdown, the sessions that may still have requests. */
  #draining: Session[] = [];
  /** Lets the shutdown go on when it no longer has to wait for requests. */
  #onIdle: (() => void) | undefined;

  constructor(options: ListenOptions) {
    const { nodeId, server, members, anyNodeId, knownNodes, users, port = 0 } = options;
    checkName("nodeId", nodeId);
    portNumber(port, "port");
    this.endpoint = resolveEndpoint(options);

    const { runtime, logger, memory, keyring } = this.endpoint;
    memory.onFull = () => this.#evictClients();
    this.fairQueue = new FairQueue(runtime.clock, options.roundTripMs ?? (() => 0));
    this.connectionBudget = options.connectionBudget;
    this.#limits = portLimitsOf(options.limits, options.connectionBudget);
    this.#handshakes = new HandshakeLimiter(this.#limits.maxHandshakes, this.#limits.handshakeOverflow);
    this.#logger = new RateLimitedLogger(logger, runtime.clock);

    this.#options = options;
    this.nodeId = nodeId;
    this.forwarding = options.forwarding;
    this.authPolicy = { keyring, timeOfDay: () => timeOfDay(runtime), members, anyNodeId, knownNodes, users };
    this.services = servicesOf(server);
    this.#listener = this.#makeListener();
    this.#unsubscribeFromKeyring = keyring.onChange((isWithdrawn) => this.#onKeysChanged(isWithdrawn));
  }

  get advertised(): { host: string; port: number } {
    const { advertise } = this.#options;
    if (advertise === undefined) return this.address;
    return { host: advertise.host, port: advertise.port ?? this.address.port };
  }

  connections(): ConnectionInfo[] {
    const nowMs = this.endpoint.runtime.clock.now();
    const infos: ConnectionInfo[] = [];
    for (const session of this.#sessions) {
      if (session.role === null) continue;
      const { role, running, heldBytes: queuedBytes, remoteAddress } = session;
      const name = session.caller?.name ?? "";
      const { protocol = MIN_PROTOCOL_VERSION } = session.hello as Hello;
      infos.push({ role, name, remoteAddress, protocol, ageMs: nowMs - session.sinceMs, running, queuedBytes });
    }
    return infos;
  }

  dismiss(isLoginInvalid: (caller: Caller, names: readonly string[]) => boolean): void {
    for (const session of this.#sessions) {
      const { caller } = session;
      if (caller !== undefined && isLoginInvalid(caller, session.certificateNames)) session.finish(DISMISSED);
    }
  }

  async listen(): Promise<void> {
    const { host = DEFAULT_HOST, port = 0 } = this.#options;
    try {
      await listenOn(this.#listener, { host, port, backlog: BACKLOG });
    } catch (error) {
      this.#unsubscribeFromKeyring();
      throw error;
    }
    // An accept error, such as too many open files, loses one connection. The next accept may succeed.
    this.#listener.on("error", (error) => this.#logger.error({ err: error }, "accepting a connection failed"));
    const bound = this.#listener.address() as AddressInfo;
    this.address = { host: bound.address, port: bound.port };
  }

  close(options?: CallOptions): Promise<void> {
    const { signal, timeoutMs = CLOSE_TIMEOUT_MS } = closeOptionsOf(options);
    this.#closed ??= this.#close(timeoutMs);
    if (signal?.aborted) {
      this.#destroySockets();
    } else {
      signal?.addEventListener("abort", () => this.#destroySockets(), { once: true });
    }
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(timeoutMs: number): Promise<void> {
    this.isClosing = true;
    this.#draining = [...this.#sessions];
    this.#unsubscribeFromKeyring();
    const listenerClosed = new Promise<void>((resolve) => this.#listener.close(() => resolve()));
    const timer = this.endpoint.runtime.clock.setTimeout(() => this.#destroySockets(), timeoutMs);

    this.#dropDrained();
    if (this.#draining.length > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }

    for (const session of this.#sessions) session.finish(CLOSING);
    await listenerClosed;
    this.endpoint.runtime.clock.clearTimeout(timer);
    this.fairQueue.close();
    this.#logger.close();
  }

  /**
   * Removes closed and idle sessions from the end of `#draining`, up to the first that still has requests. This runs
   * after each request, so a scan of all sessions would make the shutdown take quadratic time.
   */
  #dropDrained(): void {
    while (this.#draining.length > 0) {
      const session = this.#draining.at(-1) as Session;
      if (session.running > 0 && this.#sessions.has(session)) return;
      this.#draining.pop();
    }
  }

  #resumeShutdownIfDrained(): void {
    if (!this.isClosing) return;
    this.#dropDrained();
    if (this.#draining.length === 0) this.#onIdle?.();
  }

  #destroySockets(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#onIdle?.();
  }

  // ---- connections --------------------------------------------------------------------------------------------------

  #makeListener(): Listener {
    const { tls } = this.endpoint.keyring;
    const { handshakeMs } = this.endpoint.limits;
    const { maxConnections, maxHandshakes } = this.#limits;

    // A session starts as soon as a plain socket connects, but with TLS only after the TLS handshake.
    let listener: Listener;
    if (tls === undefined) {
      listener = this.endpoint.sockets.makeListener();
      listener.on("connection", (socket: Socket) => this.#startSession(socket));
    } else {
      const server = process
        .getBuiltinModule("node:tls")
        .createServer({ ...serverTls(tls), handshakeTimeout: handshakeMs, noDelay: true });
      server.on("secureConnection", (socket) => this.#onSecureConnection(socket));
      server.on("tlsClientError", (error, socket) => this.#refuseHandshake(socket, handshakeFailure(error, socket)));
      listener = this.#tlsServer = server;
    }

    // In both cases, each TCP socket counts against the limits from the moment when it is accepted.
    listener.on("connection", (socket: Socket) => this.#trackSocket(socket));
    // Set Node's connection limit above ours, so that `#trackSocket` can choose which socket to close. The extra slots
    // are for sockets that are still closing.
    listener.maxConnections = maxConnections + maxHandshakes;
    return listener;
  }

  #onSecureConnection(socket: TLSSocket): void {
    const chain = chainOf(socket);
    const refusal = certificateRefusal(socket, chain, this.endpoint.keyring);
    if (refusal === null) {
      this.#startSession(socket, chain);
    } else {
      this.#refuseHandshake(socket, refusal);
    }
  }

  #refuseHandshake(socket: TLSSocket, failure: HandshakeFailure | null): void {
    if (failure !== null) this.#logger.warn(failure, "a TLS handshake failed");
    socket.destroy();
  }

  /**
   * Closes the connections that have authenticated with a withdrawn credential. Their callers connect again, and repeat
   * their open calls.
   */
  #onKeysChanged(isSecretWithdrawn: boolean): void {
    const { keyring } = this.endpoint;
    this.#tlsServer?.setSecureContext(serverTls(keyring.tls as TransportTls));
    for (const session of this.#sessions) {
      if (isSecretWithdrawn && !session.hasUserSecret) {
        session.finish(WITHDRAWN);
      } else if (!keyring.stillTrusts(session.chain)) {
        session.finish(authorityWithdrawn());
      }
    }
  }

  /**
   * Counts a newly accepted socket. If that exceeds `maxHandshakes` or `maxConnections`, an old socket that has not
   * finished its handshake is closed.
   */
  #trackSocket(socket: Socket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));

    const { maxConnections, maxHandshakes } = this.#limits;
    // `enter` enforces `maxHandshakes` itself, and returns true if it has closed a socket for that.
    let hasClosedOne = this.#handshakes.enter(socket);
    if (!hasClosedOne && this.#sockets.size > maxConnections) {
      this.#handshakes.closeOldest();
      hasClosedOne = true;
    }
    if (!hasClosedOne) return;

    const details = { remoteAddress: addressOf(socket), maxConnections, maxHandshakes };
    this.#logger.warn(details, "too many connections: dropped the oldest that had not finished its handshake");
  }

  /**
   * Disconnects clients until the memory budget is met. It takes the user, and then the connection, that has buffered
   * the most bytes for the longest (bytes times age). Nodes are exempt.
   */
  #evictClients(): void {
    const { memory, runtime } = this.endpoint;
    while (memory.bytes > memory.maxBytes) {
      const nowMs = runtime.clock.now();
      const costOf = (session: Session): number => session.costAt(nowMs);
      const sessionsOfWorstUser = heaviestGroup(this.#clients(), ({ holder }) => holder, costOf);
      const worst = costliestOf(sessionsOfWorstUser, nowMs);
      if (worst === undefined) return;
      const { maxBytes } = memory;
      worst.destroy(
        new FrameError(`connections buffer more than ${maxBytes} bytes in total, and this one holds the most`),
      );
    }
  }

  #startSession(socket: Socket, chain: Chain = []): void {
    if (this.isClosing) {
      socket.destroy();
      return;
    }
    this.#sessions.add(new Session(this, socket, addressOf(socket), chain));
  }

  // ---- calls from the sessions (`SessionHost`) ----------------------------------------------------------------------

  admit(session: Session): RefusedError | null {
    const { budget } = this.#limits;
    if (this.isClosing) return new RefusedError("busy", "this node is closing");
    const { role, name, advertised = "", onBehalfOf } = session.hello as Hello;
    if (role === "peer" && advertised !== "") this.#options.onPeer?.(name, advertised);
    if (role === "client" && !budget.admit(session, session.holder, session.mayUseReserve)) {
      return new RefusedError("busy", budget.refusal);
    }

    this.#handshakes.leave(session.remoteAddress);
    if (role === "client" && onBehalfOf === undefined) this.#options.onLogin?.(session.caller as Caller);
    this.#logger.debug({ ...session.caller }, "a connection was accepted");
    return null;
  }

  #clients(): Session[] {
    return [...this.#sessions].filter(({ role }) => role === "client");
  }

  onStranger({ role, name, advertised = "" }: Hello): void {
    if (role === "peer" && advertised !== "") this.#options.onStranger?.(name, advertised);
  }

  onOtherInstance({ advertised = "", instanceId = null, clusterIdentity = null }: Hello): void {
    this.#options.onOtherInstance?.({ advertised, instanceId, clusterIdentity });
  }

  onCompleted(): void {
    this.#resumeShutdownIfDrained();
  }

  onClose(session: Session, error: Error): void {
    this.#sessions.delete(session);
    this.#limits.budget.release(session);
    // A shutdown does not wait for the requests of a closed session.
    this.#resumeShutdownIfDrained();
    if (session.role === "peer") this.#reportIfGone((session.hello as Hello).name);

    const { remoteAddress } = session;
    const details = { err: error, role: session.hello?.role, name: session.hello?.name, remoteAddress };
    if (error instanceof RefusedError) {
      this.#logger.warn(details, "a connection was refused");
    } else if (error instanceof DisconnectedError) {
      this.#logger.debug(details, "a connection ended");
    } else {
      this.#logger.warn(details, "a connection was closed for an error");
    }
  }

  #reportIfGone(nodeId: string): void {
    for (const { role, hello } of this.#sessions) if (role === "peer" && hello?.name === nodeId) return;
    this.#options.onPeerGone?.(nodeId);
  }
}

/** Returns the session with the highest eviction score, if any has a score above 0. */
function costliestOf(sessions: readonly Session[], nowMs: number): Session | undefined {
  let costliest: Session | undefined;
  let highestCost = 0;
  for (const session of sessions) {
    const cost = session.costAt(nowMs);
    if (cost > highestCost) {
      costliest = session;
      highestCost = cost;
    }
  }
  return costliest;
}

function servicesOf(server: ListenOptions["server"]): Readonly<Record<Role, Services>> {
  const services = server && "accept" in server ? { peer: server, client: server } : server;
  if (services?.peer && services.client) return services;
  throw new InvalidArgumentError("server must be a labrpc Server, or { peer, client } with one for each role");
}

/**
 * Starts a server that offers labrpc services to authenticated callers.
 * @throws InvalidArgumentError for invalid options; UnsafeBindError (UNSAFE_BIND) for a non-loopback address without
 * `tls`, `secret` or `allowUnauthenticated`; ListenError (LISTEN_FAILED) if the address cannot be bound.
 */
export async function listen(options: ListenOptions): Promise<TransportServer> {
  // A keyring takes the place of the options `secret` and `tls`. It may hold a previous secret too, so check them all.
  const { secret, tls } = options.keyring ?? options;
  if (options.keyring) {
    for (const each of options.keyring.secrets) checkNodeSecret(each);
  } else if (secret !== undefined) {
    checkNodeSecret(secret);
  }

  const isAuthenticated = tls !== undefined || secret !== undefined;
  checkBind(options.host ?? DEFAULT_HOST, isAuthenticated, options.allowUnauthenticated === true);

  const server = new TcpServer(options);
  await server.listen();
  return server;
}
