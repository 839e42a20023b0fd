// The calling side of the transport. `connectTo` returns an end, which is the MIT labs' name (`ClientEnd`) for an RPC
// stub of one server. Nodes call their peers through it, and clients call nodes. An end spreads its calls over up to
// four connections (connection.ts), so that heartbeats never wait behind large requests.

import {
  CALL_OPTIONS,
  checkOptions,
  encode,
  InvalidArgumentError,
  pausesOf,
  errorBeforeStart,
  TimeoutError,
  withDeadline,
  integer,
  mustBe,
} from "../runtime/index.js";
import type { CallOptions } from "../runtime/index.js";
import { checkMethod, RemoteError, type CallHint, type ClientEnd, type SlowLink } from "../labrpc/internal.js";
import type { CalledNode, DialTarget } from "./dial.js";
import { DisconnectedError, RefusedError } from "./errors.js";
import type { ClaimedCaller, Welcome } from "./handshake.js";
import { SentRequest, Connection, type ConnectionStatus } from "./connection.js";
import { ANY_INSTANCE, type InstanceId } from "./instance.js";
import { checkValueCount } from "./limits/values.js";
import { silentLogger } from "./logger.js";
import { LongPolls } from "./long-polls.js";
import type { WatchedName } from "./dns/name-cache.js";
import { nameCacheFor } from "./dns/resolver.js";
import { checkName, resolveEndpoint, type EndpointOptions } from "./settings.js";
import { addressText } from "./text.js";

export interface ConnectOptions extends EndpointOptions {
  host: string;
  port: number;
  /** The caller's identity: a node of the cluster, or a client. */
  as: { readonly nodeId: string } | "client";
  /** @internal A calling node's own "host:port", at which the server can call back. */
  advertised?: string | undefined;
  /** The id that the server must have. Any other node is refused, so that a wrong address cannot mix up two nodes. */
  expectNodeId?: string;
  /**
   * Selects methods whose requests always use the bulk connection and have no RPC timeout, so that a slow reply does
   * not make the caller resend a lot of data. By default, only a request's size selects the connection.
   */
  isBulk?: (method: string) => boolean;
  /**
   * @internal Selects methods that have no RPC timeout, because they may be slow and their caller has a deadline of its
   * own.
   */
  isUntimed?: (method: string) => boolean;
  /**
   * @internal A long poll that has no RPC timeout, and during which the connection may become dormant, which means that
   * it pings far less often.
   */
  backgroundMethod?: string;
  /**
   * @internal If the server is at its connection limit, asks for one of the connections that it keeps for operators.
   */
  useReserve?: boolean | undefined;
  /** Called when the main connection has become ready, and when it is lost or an attempt has failed. */
  onChange?: () => void;
}

/** The current state of a `TcpEnd`'s connection to its server. */
export interface EndState {
  /**
   * The status of the main connection. "waiting" means backing off, for at most `backoffMaxMs`, after a failed attempt.
   */
  readonly status: Exclude<ConnectionStatus, "idle">;
  /**
   * The last connection error, or null while connected. A RefusedError usually means that the configuration must
   * change.
   */
  readonly error: Error | null;
  /** The id and advertised address of the node that last completed a handshake. */
  readonly node: { readonly nodeId: string; readonly advertised: string } | null;
  /** The estimated round-trip time, or 0 if there is no connection. */
  readonly roundTripMs: number;
  /** The time that the last ping has taken. */
  readonly lastPingMs?: number;
  /**
   * The pings in a row that the server has not answered. This shows a cut link seconds before the idle timeout does.
   */
  readonly missedPings?: number;
  /** The number of calls that wait for a reply. */
  readonly inFlight: number;
  readonly queuedBytes: number;
}

/**
 * A ClientEnd over TCP. A call resolves with null if there is no connection (at once, or after `connectWaitMs` while
 * connecting), if the connection is lost, if either side reaches a limit, or if no reply arrives within `rpcTimeoutMs`.
 */
export interface TcpEnd extends ClientEnd {
  /**
   * Waits until the connection is ready. Calls can be made without waiting for this.
   * @throws RefusedError (REFUSED) as soon as either side refuses, TimeoutError (TIMEOUT) with the last failure in its
   * message, AbortError (ABORTED), DisconnectedError (DISCONNECTED) after close().
   */
  ready(options?: CallOptions): Promise<void>;
  state(): EndState;
  /**
   * Describes the server for error messages. `name` is its address, with its node id if one is expected. `trouble` says
   * why there is no connection, and is null while connected or if no reason is known yet.
   */
  about(): { readonly name: string; readonly trouble: string | null };
  /** Closes the connections. Pending and later calls resolve with null. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** A `TcpEnd` with what the routing between the nodes of a cluster needs. */
export interface NodeEnd extends TcpEnd {
  /** Whether the main connection is ready and the server answers its pings. */
  readonly isResponsive: boolean;
  /** @internal Whether the address has ever accepted a TCP connection. A kernel does that even for a busy process. */
  readonly wasAccepted: boolean;
  /**
   * The boot id, a random id of this run of the server's process, from the last handshake of the main connection. It is
   * "" before that, and if the server sends none, which means that it cannot forward requests to other nodes.
   */
  readonly bootId: string;
  /**
   * The server's instance id, from the last handshake of the main connection:
   * - a string if its cluster was restored from a backup;
   * - null if its cluster was never restored;
   * - undefined if that is unknown, because there was no handshake yet, or the server has yet to join a cluster.
   */
  readonly instanceId: InstanceId | undefined;
  /** The random id of the server's cluster, from the same handshake, or null if the server has sent none. */
  readonly clusterIdentity: string | null;
  /** @internal What DNS says of the server's host name. It is undefined if the transport does not resolve the host. */
  readonly dns?: Pick<WatchedName, "addresses" | "trouble" | "usableForMs"> | undefined;
  /**
   * Returns a new connection to the same peer, which treats its requests as those of `caller`. Only a node may use it.
   */
  connectFor(caller: ClaimedCaller, useReserve?: boolean): Connection;
  /**
   * Replaces all connections, so that a load balancer picks a node again. Pending calls resolve with null. A client
   * does this if the node behind the address is of no use to it. Whatever the client's reason, the connection error
   * says that the node does not reach the leader.
   */
  reconnect(): void;
  /**
   * @internal Ends the reconnect backoff early, because the server is known to be up. Unless the new connection finds a
   * restarted server, this works only once per `backoffMaxMs`. So a peer that keeps calling, but cannot be reached, is
   * not dialled in a tight loop.
   */
  skipBackoff(): void;
  /** @internal Opens the bulk connection before its first use, if the main one is ready. */
  openBulk(): void;
}

/** The cached encoding and routing state of one method. */
interface Route {
  readonly bytes: Uint8Array;
  /** Whether `ConnectOptions.isBulk` selects the method. */
  readonly isAlwaysBulk: boolean;
  /** The method's requests in flight on the bulk connection. Later ones must follow them there, to stay in order. */
  bulkInFlight: number;
  readonly onBulkSettled: () => void;
}

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

const MAX_ROUTE_BYTES = 65_535;
/** Effectively no RPC timeout. The idle timeout still closes the connection if the server goes silent. */
const NO_TIMEOUT_MS = 2 ** 31 - 1;
/** Maximum number of methods whose encoded name and routing state are cached. A typical program calls about ten. */
const MAX_ROUTES = 1000;
/** With more requests than this in flight on the main connection, urgent calls take a dedicated one. */
const BACKLOG_REQUESTS = 16;
/** The listener of all connections but the main one. Only the main connection decides the state of an end. */
const NO_OWNER = { onReady: (): void => {}, onLost: (): void => {} };

/**
 * A client of one server that uses separate connections to avoid head-of-line blocking. Large requests and `isBulk`
 * methods use the bulk connection, so heartbeats and votes never queue behind them. Chunking on one connection would
 * not help: nothing can overtake the kernel's send buffer, which holds megabytes on a slow link.
 *
 * Requests of one method stay in order: while a large one is in flight, small ones follow it on the bulk connection,
 * because a request that overtakes its predecessor might be rejected and resent. A call's `hint` marks it as a long
 * poll or as urgent, and such calls are unordered. Long polls beyond their share of the main connection use a third
 * connection, and urgent calls behind a backlog a fourth. All connections but the main one are opened on first use,
 * except that a node opens the bulk connections to its peers early (`openBulk`).
 */
class MultiConnectionEnd implements NodeEnd {
  bootId = "";
  instanceId: InstanceId | undefined;
  clusterIdentity: string | null = null;
  /**
   * Keeps the addresses of the server's host name, and its place in the queue of DNS lookups, from one attempt to
   * connect to the next.
   */
  readonly dns: WatchedName | undefined;
  readonly #onChange: ConnectOptions["onChange"];
  readonly #target: DialTarget;
  readonly #main: Connection;
  readonly #bulk: Connection;
  readonly #urgent: Connection;
  readonly #connections: readonly Connection[];
  readonly #longPolls: LongPolls;
  readonly #isBulk: (method: string) => boolean;
  readonly #routes = new Map<string, Route>();
  readonly #waiters = new Set<Waiter>();
  #error: Error | null = null;
  #node: EndState["node"] = null;
  #skippedBackoffAtMs = -Infinity;

  constructor(given: Omit<DialTarget, "past">, { isBulk, onChange }: ConnectOptions) {
    const target = { ...given, past: { wasAccepted: false, hasHandshaken: false } };
    this.#onChange = onChange;
    this.#target = target;
    this.dns = target.names?.watch(target.host);
    this.#isBulk = isBulk ?? (() => false);

    // If `isBulk` is given, no call on the bulk connection times out, not even one that is there only for its size.
    const bulkTarget =
      isBulk === undefined ? target : { ...target, limits: { ...target.limits, rpcTimeoutMs: NO_TIMEOUT_MS } };
    this.#bulk = new Connection(bulkTarget, /* isEager */ false, NO_OWNER);
    this.#main = new Connection(target, /* isEager */ true, this);
    this.#urgent = new Connection(target, /* isEager */ false, NO_OWNER);

    // The connection for long polls carries nothing else, so their limit is its limit. The first poll opens it, and so
    // may wait for a whole handshake.
    const { limits, runtime } = target;
    const pollLimits = { ...limits, maxInFlight: limits.maxLongPolls, connectWaitMs: limits.handshakeMs };
    const polls = new Connection({ ...target, limits: pollLimits }, /* isEager */ false, NO_OWNER);
    this.#longPolls = new LongPolls(runtime.clock, limits, this.#main, polls);
    this.#connections = [this.#main, this.#bulk, this.#urgent, polls];
  }

  get isResponsive(): boolean {
    return this.#main.isResponsive;
  }

  get wasAccepted(): boolean {
    return this.#target.past.wasAccepted;
  }

  connectFor(onBehalfOf: ClaimedCaller, useReserve = false): Connection {
    // This one connection carries both the client's ordinary requests and its long polls. The first request opens it,
    // and so may wait for a whole handshake.
    const own = this.#target.limits;
    const limits = { ...own, maxInFlight: own.maxInFlight + own.maxLongPolls, connectWaitMs: own.handshakeMs };
    // The main connection reports a peer's failure once. A forwarding connection would repeat that report for every
    // client, so it logs nothing.
    return new Connection(
      { ...this.#target, limits, onBehalfOf, useReserve, logger: silentLogger },
      /* isEager */ false,
      NO_OWNER,
    );
  }

  reconnect(): void {
    const error = new DisconnectedError("the node behind this address does not reach the leader");
    for (const connection of this.#connections) connection.drop(error);
  }

  skipBackoff(): void {
    const { runtime, limits } = this.#target;
    const nowMs = runtime.clock.now();
    if (nowMs - this.#skippedBackoffAtMs < limits.backoffMaxMs) return;
    if (this.#main.status === "waiting") this.#skippedBackoffAtMs = nowMs;
    for (const connection of this.#connections) connection.skipBackoff();
  }

  openBulk(): void {
    if (this.#main.status === "ready") this.#bulk.open();
  }

  call<Reply = unknown>(method: string, args: unknown, hint?: CallHint): Promise<Reply | null> {
    let route: Route;
    let payload: Uint8Array;
    try {
      route = this.#routes.get(method) ?? this.#addRoute(method);
      payload = encode(args, "args");
      if (this.#target.role === "client") checkValueCount(args, payload.length);
    } catch (error) {
      return Promise.reject(error);
    }

    return new Promise<unknown>((resolve, reject) => {
      if (hint === "urgent") {
        this.#forUrgent().send(new SentRequest(route.bytes, payload, resolve, reject, null));
      } else if (hint !== undefined) {
        // The only other kind of hint is a `LongPoll`.
        this.#longPolls.send({ route: route.bytes, payload, resolve, reject, poll: hint });
      } else if (route.isAlwaysBulk || route.bulkInFlight > 0 || payload.length > this.#target.limits.bulkBytes) {
        route.bulkInFlight++;
        this.#bulk.send(new SentRequest(route.bytes, payload, resolve, reject, route.onBulkSettled));
      } else {
        this.#main.send(new SentRequest(route.bytes, payload, resolve, reject, null));
      }
    }) as Promise<Reply | null>;
  }

  /**
   * Picks the connection for an urgent call. A server queues fairly across connections but FIFO within one, so a
   * backlog opens a dedicated connection. The main connection is used until that one is ready.
   */
  #forUrgent(): Connection {
    const requests = this.#main.inFlight - this.#longPolls.onMain;
    if (requests > Math.min(BACKLOG_REQUESTS, this.#target.limits.maxInFlight / 2)) this.#urgent.open();
    return this.#urgent.status === "ready" ? this.#urgent : this.#main;
  }

  #addRoute(method: string): Route {
    checkMethod(method);
    const name = Buffer.from(method);
    if (name.length > MAX_ROUTE_BYTES) {
      throw new RemoteError(
        "BAD_METHOD",
        `a method name may have at most ${MAX_ROUTE_BYTES} bytes, got ${name.length}`,
      );
    }

    const bytes = Buffer.allocUnsafeSlow(2 + name.length);
    bytes.writeUInt16BE(name.length, 0);
    bytes.set(name, 2);

    const route: Route = {
      bytes,
      isAlwaysBulk: this.#isBulk(method),
      bulkInFlight: 0,
      onBulkSettled: () => route.bulkInFlight--,
    };
    if (this.#routes.size === MAX_ROUTES) this.#routes.clear();
    this.#routes.set(method, route);
    return route;
  }

  onReady(welcome: Welcome, { nodeId, instanceId, clusterIdentity }: CalledNode): void {
    this.clusterIdentity = clusterIdentity;
    // A server that has yet to join a cluster sends `ANY_INSTANCE`, so its instance is still unknown.
    this.instanceId = instanceId === ANY_INSTANCE ? undefined : instanceId;
    this.#error = null;
    this.#node = { nodeId, advertised: welcome.advertised };

    // A new boot id shows that the server has restarted, so `skipBackoff` may work again at once.
    const bootId = welcome.bootId ?? "";
    if (bootId !== this.bootId) this.#skippedBackoffAtMs = -Infinity;
    this.bootId = bootId;

    this.#onChange?.();
    for (const waiter of this.#waiters) waiter.resolve();
  }

  onLost(error: Error): void {
    this.#error = error;
    this.#onChange?.();
    if (error instanceof RefusedError && error.reason !== "busy") this.#rejectWaiters(error);
  }

  #rejectWaiters(error: Error): void {
    for (const waiter of this.#waiters) waiter.reject(error);
  }

  async ready(options: CallOptions = {}): Promise<void> {
    checkOptions("ready", options, CALL_OPTIONS);
    if (this.#main.status === "closed") throw closed();
    // Fail at once if the options are invalid, the timeout is 0 or the signal is already aborted.
    const optionsError = errorBeforeStart("ready", options);
    if (optionsError !== undefined) throw optionsError;
    if (this.#main.status === "ready") return;

    let waiter: Waiter | undefined;
    const connected = new Promise<void>((resolve, reject) => {
      waiter = { resolve, reject };
      this.#waiters.add(waiter);
    });

    // This makes the error if the wait times out or is aborted. A timeout says why there is no connection.
    const explain = (makeError: (maybeApplied: boolean) => Error): Error => {
      const error = makeError(/* maybeApplied */ false);
      return error instanceof TimeoutError ? this.#noConnection(options) : error;
    };
    try {
      const { clock } = pausesOf(this.#target.runtime.clock);
      await withDeadline(clock, "ready", options, connected, explain);
    } finally {
      this.#waiters.delete(waiter as Waiter);
    }
  }

  #noConnection({ timeoutMs }: CallOptions): TimeoutError {
    const { host, port } = this.#target;
    const why = this.#trouble() ?? "it does not answer";
    return new TimeoutError(`no connection to ${addressText({ host, port })} within ${timeoutMs} ms: ${why}`, false);
  }

  state(): EndState {
    return {
      status: this.#main.status as EndState["status"],
      error: this.#error,
      node: this.#node,
      roundTripMs: this.#main.roundTripMs,
      lastPingMs: this.#main.lastPingMs,
      missedPings: this.#main.missedPings,
      inFlight: this.#connections.reduce((sum, { inFlight }) => sum + inFlight, 0),
      queuedBytes: this.#connections.reduce((sum, { queuedBytes }) => sum + queuedBytes, 0),
    };
  }

  about(): ReturnType<NodeEnd["about"]> & SlowLink {
    const { host, port, expectNodeId, limits } = this.#target;
    const address = addressText({ host, port });
    const name = expectNodeId === "" ? address : `node ${expectNodeId} (${address})`;
    const isReceiving = this.#connections.some((connection) => connection.isReceivingReply);
    const hasRpcTimedOut = this.#connections.some((connection) => connection.hasRpcTimedOut);
    const limitReached =
      `an attempt got no reply within limits.rpcTimeoutMs (${limits.rpcTimeoutMs} ms); ` +
      "if the link is too thin for this much data, raise that limit";
    return {
      name,
      trouble: this.#trouble(),
      ...(isReceiving && { isReceiving }),
      ...(hasRpcTimedOut && { limitReached }),
    };
  }

  #trouble(): string | null {
    if (this.#main.status === "ready") return null;
    return this.#error?.message ?? this.dns?.trouble() ?? null;
  }

  close(): Promise<void> {
    for (const connection of this.#connections) connection.close();
    this.#longPolls.close();
    this.dns?.close();
    this.#rejectWaiters(closed());
    return Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function closed(): DisconnectedError {
  return new DisconnectedError("this end was closed");
}

/**
 * Returns a ClientEnd for one server. It connects at once and reconnects with exponential backoff. Connection errors
 * are not thrown: see `state()`, `ready()` and the logger.
 * @throws InvalidArgumentError for invalid options.
 */
export function connectTo(options: ConnectOptions): NodeEnd {
  const { host, port, as: self, expectNodeId = "", isUntimed, backgroundMethod, useReserve } = options;
  // Only for an object does `Object(self)` return `self`, so this refuses null and all other primitives.
  if (self !== "client" && Object(self) !== self) throw mustBe("as", '"client", or { nodeId } for a node', self);
  if (self !== "client") checkName("as.nodeId", self.nodeId);
  if (expectNodeId !== "") checkName("expectNodeId", expectNodeId);
  if (typeof host !== "string" || host === "") throw new InvalidArgumentError("host must be a name or an address");
  const checkPort = integer(1, 65_535);
  checkPort(port, "port");

  const endpoint = resolveEndpoint(options);
  const caller =
    self === "client"
      ? ({ role: "client", name: "" } as const)
      : ({ role: "peer", name: self.nodeId, advertised: options.advertised } as const);
  const names = nameCacheFor(endpoint, host);
  const target = { ...endpoint, ...caller, host, port, names, expectNodeId, isUntimed, backgroundMethod, useReserve };
  return new MultiConnectionEnd(target, options);
}
