import type { AddressInfo } from "node:net";
import { createServer as createTlsServer, type TLSSocket } from "node:tls";

import type { Caller, Services } from "../labrpc/index.js";
import { InvalidArgumentError, portNumber } from "../runtime/index.js";
import type { CallOptions, Listener, Socket } from "../runtime/index.js";
import type { AuthPolicy, Users } from "./auth-policy.js";
import { parseUserSecret } from "./credentials.js";
import { DisconnectedError, FrameError, ListenError, RefusedError } from "./errors.js";
import { MIN_PROTOCOL_VERSION, type Hello, type Role } from "./handshake.js";
import { addressOf, HandshakeLimiter } from "./handshake-limiter.js";
import { RateLimitedLogger } from "./logger.js";
import { Session, type SessionHost } from "./session.js";
import { checkBind, checkName, resolveEndpoint, serverTls, type Endpoint, type EndpointOptions } from "./settings.js";
import { FairQueue } from "./fair-queue.js";

export interface ListenOptions extends EndpointOptions {
  /** The address to bind to. Default 127.0.0.1. An address that other machines can reach needs `tls` or `secret`. */
  host?: string;
  /** Default 0: the system chooses one. */
  port?: number;
  /** The address under which others reach this node, where that is another one. */
  advertise?: { host: string; port?: number };
  nodeId: string;
  /** What callers reach by "Service.Method": the same for everybody, or less for clients. */
  server: Services | Readonly<Record<Role, Services>>;
  /** The ids of the other nodes. Default: whoever proves to be a node is one. */
  members?: readonly string[];
  /** Default: all clients are equal. */
  users?: Users | undefined;
  /** Accept everyone who can reach an address that is not loopback. */
  allowUnauthenticated?: boolean;
  /** How long a message takes to enough other nodes for a majority, and back. Default 0. See `FairQueue`. */
  roundTripMs?: () => number;
}

export interface ConnectionInfo {
  readonly role: Role;
  /** The id of a node, or the name of a user; "" for a client that has none. */
  readonly name: string;
  readonly remoteAddress: string;
  /** The protocol version that the handshake agreed on. */
  readonly protocol: number;
  readonly ageMs: number;
  /** Requests that wait or are being worked on. */
  readonly running: number;
  /** Of unfinished frames, of requests, and of what waits to be sent. */
  readonly queuedBytes: number;
}

/** A node's open door, for peers and clients. */
export interface TransportServer {
  /** Where it listens. */
  readonly address: { readonly host: string; readonly port: number };
  /** Where others should call it. */
  readonly advertised: { readonly host: string; readonly port: number };
  /** Those that have finished their handshake. A peer that sends bulk data has two. */
  connections(): ConnectionInfo[];
  /** Closes the connections of callers whose right to be here has ended. They may come back as who they are now. */
  dismiss(isOver: (caller: Caller) => boolean): void;
  /**
   * Takes no more connections and requests, waits for the replies of those in progress until `timeoutMs` (default 1000)
   * or `signal`, then cuts what is left. Never fails; every call waits for the same end.
   */
  close(options?: CallOptions): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

const DEFAULT_HOST = "127.0.0.1";
const CLOSE_TIMEOUT_MS = 1000;
/** The most that Linux allows by itself. Who finds no place there tries again after a second, and so would clients among strangers. */
const BACKLOG = 4096;
const DISMISSED = new DisconnectedError("this user was changed or removed");
const CLOSING = new DisconnectedError("this node is closing");

class TcpServer implements TransportServer, SessionHost {
  readonly party: Endpoint;
  readonly nodeId: string;
  readonly guests: AuthPolicy;
  readonly services: Readonly<Record<Role, Services>>;
  readonly turns: FairQueue;
  isClosing = false;
  address = { host: "", port: 0 };
  readonly #options: ListenOptions;
  readonly #listener: Listener;
  /** Every connection from its first moment, those in a TLS handshake included. */
  readonly #sockets = new Set<Socket>();
  /** Those that have not finished their handshake. */
  readonly #lobby: HandshakeLimiter;
  readonly #logger: RateLimitedLogger;
  readonly #sessions = new Set<Session>();
  #closed: Promise<void> | undefined;
  #onIdle: (() => void) | undefined;

  constructor(options: ListenOptions) {
    const { nodeId, server, members, users, port = 0 } = options;
    checkName("nodeId", nodeId);
    portNumber(port, "port");
    this.party = resolveEndpoint(options);
    const { runtime, limits, logger, memory } = this.party;
    memory.onFull = () => this.#makeRoom();
    this.turns = new FairQueue(runtime.clock, options.roundTripMs ?? (() => 0));
    this.#lobby = new HandshakeLimiter(limits.maxHandshakes);
    this.#logger = new RateLimitedLogger(logger, runtime.clock);
    this.#options = options;
    this.nodeId = nodeId;
    this.guests = { secret: this.party.secret, members, users };
    this.services = servicesOf(server);
    this.#listener = this.#makeListener();
  }

  get advertised(): { host: string; port: number } {
    const { advertise } = this.#options;
    if (advertise === undefined) return this.address;
    return { host: advertise.host, port: advertise.port ?? this.address.port };
  }

  connections(): ConnectionInfo[] {
    const nowMs = this.party.runtime.clock.now();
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

  dismiss(isOver: (caller: Caller) => boolean): void {
    for (const session of this.#sessions) {
      if (session.caller !== undefined && isOver(session.caller)) session.finish(DISMISSED);
    }
  }

  listen(): Promise<void> {
    const { host = DEFAULT_HOST, port = 0 } = this.#options;
    return new Promise((resolve, reject) => {
      const onError = (cause: Error): void => reject(new ListenError(host, port, cause));
      this.#listener.on("error", onError);
      this.#listener.listen({ host, port, backlog: BACKLOG }, () => {
        this.#listener.off("error", onError);
        // For instance too many open files: this connection is lost, the next one may succeed.
        this.#listener.on("error", (error) => this.#logger.error({ err: error }, "accepting a connection failed"));
        const bound = this.#listener.address() as AddressInfo;
        this.address = { host: bound.address, port: bound.port };
        resolve();
      });
    });
  }

  close(options: CallOptions = {}): Promise<void> {
    const { signal, timeoutMs = CLOSE_TIMEOUT_MS } = options;
    this.#closed ??= this.#close(timeoutMs);
    if (signal?.aborted) this.#cut();
    else signal?.addEventListener("abort", () => this.#cut(), { once: true });
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(timeoutMs: number): Promise<void> {
    this.isClosing = true;
    const listenerClosed = new Promise<void>((resolve) => this.#listener.close(() => resolve()));
    const timer = this.party.runtime.clock.setTimeout(() => this.#cut(), timeoutMs);
    if (this.#isWorking()) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    for (const session of this.#sessions) session.finish(CLOSING);
    await listenerClosed;
    this.party.runtime.clock.clearTimeout(timer);
    this.turns.close();
    this.#logger.close();
  }

  #isWorking(): boolean {
    for (const session of this.#sessions) if (session.running > 0) return true;
    return false;
  }

  #cut(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#onIdle?.();
  }

  // ---- connections --------------------------------------------------------------------------------------------------------

  #makeListener(): Listener {
    const { tls } = this.#options;
    const { handshakeMs, maxConnections, maxHandshakes } = this.party.limits;
    const onSocket = (socket: Socket): void => this.#onConnection(socket);
    let listener: Listener;
    if (tls === undefined) {
      listener = this.party.sockets.makeListener();
      listener.on("connection", onSocket);
    } else {
      const server = createTlsServer({ ...serverTls(tls, handshakeMs), noDelay: true }, onSocket);
      server.on("tlsClientError", (error: Error, socket: TLSSocket) => {
        // Set where the certificate was the reason; Node then hangs up without telling the caller.
        const reason = socket.authorizationError ?? null;
        this.#logger.warn({ err: error, reason, remoteAddress: addressOf(socket) }, "a TLS handshake failed");
        socket.destroy();
      });
      listener = server;
    }
    // With TLS this comes before the TLS handshake, and what comes above after it.
    listener.on("connection", (socket: Socket) => this.#onSocket(socket));
    // Which one is closed for a further one is decided there. These places are for those that are just being closed.
    listener.maxConnections = maxConnections + maxHandshakes;
    return listener;
  }

  #onSocket(socket: Socket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    const { maxConnections, maxHandshakes } = this.party.limits;
    let isCrowded = this.#lobby.enter(socket);
    if (!isCrowded && this.#sockets.size > maxConnections) {
      this.#lobby.closeOldest();
      isCrowded = true;
    }
    if (!isCrowded) return;
    const details = { remoteAddress: addressOf(socket), maxConnections, maxHandshakes };
    this.#logger.warn(details, "too many connections: dropped the oldest that had not finished its handshake");
  }

  /** Where memory runs short, the client goes that has kept most of it for longest. Nodes never do. */
  #makeRoom(): void {
    const { memory, runtime } = this.party;
    while (memory.bytes > memory.maxBytes) {
      const nowMs = runtime.clock.now();
      let worst: Session | null = null;
      let most = 0;
      for (const session of this.#sessions) {
        const cost = session.role === "client" ? session.costAt(nowMs) : 0;
        if (cost > most) [worst, most] = [session, cost];
      }
      if (worst === null) return;
      const { maxBytes } = memory;
      worst.cut(new FrameError(`all connections together keep more than ${maxBytes} bytes, and this one most of them`));
    }
  }

  #onConnection(socket: Socket): void {
    if (this.isClosing) {
      socket.destroy();
      return;
    }
    this.#sessions.add(new Session(this, socket, addressOf(socket)));
  }

  admit(session: Session): RefusedError | null {
    const { maxClientConnections } = this.party.limits;
    if (this.isClosing) return new RefusedError("busy", "this node is closing");
    const { role } = session.hello as Hello;
    if (role === "client") {
      let clients = 0;
      for (const other of this.#sessions) if (other.role === "client") clients++;
      if (clients >= maxClientConnections) {
        return new RefusedError("busy", `this node serves ${maxClientConnections} clients already; try another node`);
      }
    }
    this.#lobby.leave(session.remoteAddress);
    this.#logger.debug({ ...session.caller }, "a connection was accepted");
    return null;
  }

  onAnswered(): void {
    if (this.isClosing && !this.#isWorking()) this.#onIdle?.();
  }

  onClose(session: Session, error: Error): void {
    this.#sessions.delete(session);
    this.onAnswered();
    const { remoteAddress } = session;
    const details = { err: error, role: session.hello?.role, name: session.hello?.name, remoteAddress };
    if (error instanceof RefusedError) this.#logger.warn(details, "a connection was refused");
    else if (error instanceof DisconnectedError) this.#logger.debug(details, "a connection ended");
    else this.#logger.warn(details, "a connection was closed for an error");
  }
}

function servicesOf(server: ListenOptions["server"]): Readonly<Record<Role, Services>> {
  const services = server && "accept" in server ? { peer: server, client: server } : server;
  if (services?.peer && services.client) return services;
  throw new InvalidArgumentError("server must be a labrpc Server, or { peer, client } with one for each role");
}

/**
 * Listens, and serves labrpc services to whoever proves to belong to the cluster.
 * @throws InvalidArgumentError for wrong options; UnsafeBindError (UNSAFE_BIND) for an address that others can reach
 * without tls, secret or `allowUnauthenticated`; ListenError (LISTEN_FAILED) where the address cannot be had.
 */
export async function listen(options: ListenOptions): Promise<TransportServer> {
  if (parseUserSecret(options.secret) !== null) {
    throw new InvalidArgumentError(
      "this is the secret of a user, with which nobody can be a node; nodes share another one",
    );
  }
  const isAuthenticated = options.tls !== undefined || options.secret !== undefined;
  checkBind(options.host ?? DEFAULT_HOST, isAuthenticated, options.allowUnauthenticated === true);
  const server = new TcpServer(options);
  await server.listen();
  return server;
}
