// Routes each request on the etcd port by its headers: to a gRPC or JSON method, or to a page such as /health. It
// authenticates a call, and admits or refuses it before its body is read. An admitted call becomes an `Exchange`.
//
// Authentication (`services.identify`) throws if it refuses the caller, and otherwise returns the caller's `Rights`. If
// the verdict has to wait, it returns a function instead (`PendingRights`), which the router calls to await the rights.
//
// A "holder" is the name under which a call counts against the limits that all callers share. It is the user's name if
// there is one, and otherwise derives from the client's address (connection.ts).

import { isIP } from "node:net";

import { heaviestGroup, poll, Shares } from "../../runtime/index.js";
import { cancelledError, etcdError, EtcdError, Status } from "../errors.js";
import { isPending, type PendingRights, type Rights } from "../rpc.js";
import { versionsOf } from "../versions.js";
import type { Connection } from "./connection.js";
import type { Connections } from "./connections.js";
import { Exchange, logIfUnexpected, publicError, type Admitted, type PortContext } from "./exchange.js";
import { maxJsonBytes } from "./framing.js";
import { callBytesOf } from "./limits.js";
import { Http1Link, Http2Link, type Link } from "./links.js";
import { UnidentifiedCalls } from "./unidentified-calls.js";
import { BY_GRPC_PATH, BY_JSON_PATH, unimplemented, type Method } from "./methods.js";
import { probePage, type MetricsSource } from "./pages.js";
import { CHUNKED_GATEWAY, errorBody, GATEWAY, GRPC, JSON_HEADERS, timeoutMsOf, type Protocol } from "./protocols.js";

const LEADER_POLL_MS = 20;
/** A probe's path may name a single check, as in /readyz/NAME. */
const PROBE_PATH = /^\/(livez|readyz)(?:\/(\w+))?$/;
const TEXT_HEADERS = { ...JSON_HEADERS, "content-type": "text/plain; charset=utf-8" };

function deny(): never {
  throw etcdError("permissionDenied");
}

/**
 * The rights of a caller of a public method, one that needs no authentication. The limits count all such calls as
 * logins.
 */
const NO_RIGHTS: Rights = { user: "(unauthenticated)", check: deny, checkGrant: deny, checkLease: deny, operate: deny };

/** A request for a method of the API. The method is undefined if it is not implemented. */
interface Arrival {
  readonly link: Link;
  readonly connection: Connection;
  readonly protocol: Protocol;
  readonly method: Method | undefined;
}

export interface Leadership {
  readonly hasLeader: () => boolean;
  /** A new stream with `hasleader: true` waits this long for a leader before it is refused. Default 0. */
  readonly leaderWaitMs?: number | undefined;
}

type Routed = Arrival & Pick<Admitted, "method" | "credentials" | "requiresLeader" | "timeoutMs">;

/** Like etcd 3.6, the port accepts a token with or without HTTP's `Bearer` scheme. */
const withoutBearer = (token: string | undefined): string | undefined => token?.replace(/^Bearer /i, "");

export class Router {
  #isClosing = false;
  readonly #unidentified: UnidentifiedCalls;
  readonly #context: PortContext;
  readonly #leadership: Leadership;
  readonly #allowedHostNames: ReadonlySet<string>;
  /** The health check in progress. Probes need no authentication, so concurrent ones share it. */
  #health: Promise<boolean> | undefined;
  readonly #metrics: MetricsSource | undefined;
  /** The scrape in progress, which concurrent ones share. */
  #scrape: Promise<Buffer> | undefined;
  readonly #connections: Connections;
  /** The open calls of public methods with their connections, oldest first. */
  readonly #logins = new Map<Exchange, Connection>();
  /** Counts and limits the open logins of each address. */
  readonly #loginShares: Shares;

  constructor(
    context: PortContext,
    connections: Connections,
    leadership: Leadership,
    names: readonly string[],
    metrics?: MetricsSource,
  ) {
    this.#metrics = metrics;
    this.#context = context;
    this.#unidentified = new UnidentifiedCalls(context);
    this.#connections = connections;
    this.#loginShares = new Shares(context.limits.maxLogins);
    this.#leadership = leadership;
    this.#allowedHostNames = new Set(["localhost", ...names.map((name) => name.toLowerCase())]);
  }

  /** Refuses all further calls, and those that have not been admitted yet. */
  close(): void {
    this.#isClosing = true;
    this.#unidentified.close();
  }

  route(link: Link, connection: Connection): void {
    if (link instanceof Http2Link && link.verb === "POST" && isGrpc(link.headers["content-type"])) {
      return this.#routeCall({ link, connection, protocol: GRPC, method: BY_GRPC_PATH.get(link.path) });
    }

    const [path = ""] = link.path.split("?", 1);
    const refusal = this.#browserRefusal(link, connection);
    const isApi = /^\/v3(beta)?\//.test(path);
    if (refusal === undefined && isApi && link.verb === "POST") {
      const method = BY_JSON_PATH.get(path);
      const isChunked = method?.isStream === true && link instanceof Http1Link && link.acceptsChunks;
      return this.#routeCall({ link, connection, protocol: isChunked ? CHUNKED_GATEWAY : GATEWAY, method });
    }

    // The request is no call, so it gets a page or an HTTP error.
    connection.trackReply(link);
    if (refusal !== undefined) return refuse(link, 403, Status.permissionDenied, refusal);
    if (isApi) return refuseVerb(link, "POST");
    const reply = this.#pageAt(path, link, connection);
    if (reply === undefined) {
      const paths = "/v3/..., /version, /health, /livez, /readyz and /metrics";
      return refuse(link, 404, Status.notFound, `not found; the paths are ${paths}`);
    }
    if (link.verb !== "GET" && link.verb !== "HEAD") return refuseVerb(link, "GET, HEAD");
    reply().catch((error: unknown) => GATEWAY.refuse(link, publicError(error, path, this.#context.logger), false));
  }

  // ---- pages --------------------------------------------------------------------------------------------------------

  /** Returns the function that answers a GET request, or undefined if there is no such page. */
  #pageAt(path: string, link: Link, connection: Connection): (() => Promise<void>) | undefined {
    const metrics = this.#metrics;
    if (path === "/version") return async () => replyJson(link, 200, versionsOf(this.#context.version));
    const query = new URLSearchParams(link.path.slice(path.length));
    if (path === "/health") return () => this.#replyHealth(link, query);
    if (path === "/metrics") return metrics && (() => this.#replyMetrics(link, connection, metrics));
    const [, probe, checkName] = PROBE_PATH.exec(path) ?? [];
    if (probe !== "livez" && probe !== "readyz") return undefined;
    return async () => {
      const { status, text } = await probePage(this.#context.services.checks[probe], checkName, query);
      link.reply(status, TEXT_HEADERS, Buffer.from(text));
    };
  }

  async #replyMetrics(link: Link, connection: Connection, metrics: MetricsSource): Promise<void> {
    if (!metrics.isExposed && !connection.isLoopback) {
      // Prometheus sends a token with a scheme, and etcd's clients without one.
      const token = withoutBearer(link.headers.authorization);
      // Any authenticated caller may read the metrics, so it matters only that this does not throw.
      const rights = this.#context.services.identify({
        token,
        certificate: connection.certificate,
        address: connection.address,
      });
      if (isPending(rights)) {
        await this.#unidentified.wait(link, connection.unauthenticatedHolder, Infinity, rights);
      }
    }

    this.#scrape ??= metrics
      .text()
      .then((text) => Buffer.from(text))
      .finally(() => (this.#scrape = undefined));
    const body = await this.#scrape;
    connection.chargeReply(link, body.length);
    link.reply(200, { ...TEXT_HEADERS, "content-type": metrics.contentType }, body);
  }

  /**
   * Keeps web pages out. Returns the reason for refusing a request, or undefined to accept it.
   *
   * Browsers send `Origin` with every POST, and other clients do not. The content type cannot tell them apart, because
   * `curl -d` sends the same type as an HTML form.
   *
   * DNS rebinding needs a host name that points at this machine, so on loopback only known names are accepted. Other
   * addresses are reached by names that the node cannot know, and with TLS the browser itself checks the name.
   */
  #browserRefusal({ headers, host }: Link, connection: Connection): string | undefined {
    if (headers.origin !== undefined) {
      return "web pages may not use this port; send the request without an Origin header";
    }
    if (host === undefined || !connection.isPlainLoopback) return undefined;
    const name = host.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
    if (isIP(name) !== 0 || this.#allowedHostNames.has(name.toLowerCase())) return undefined;
    return `unknown host name ${JSON.stringify(name.slice(0, 100))}; use this node's IP address or its advertised URL`;
  }

  /**
   * `?serializable=true` is etcd's liveness probe. It must pass without a majority, because a failed probe restarts the
   * node, and that would not bring the majority back.
   */
  async #replyHealth(link: Link, query: URLSearchParams): Promise<void> {
    let isHealthy: boolean;
    if (query.get("serializable") === "true") {
      const liveness = await probePage(this.#context.services.checks.livez, undefined, query);
      isHealthy = liveness.status === 200;
    } else {
      this.#health ??= this.#checkHealth().finally(() => (this.#health = undefined));
      isHealthy = await this.#health;
    }
    replyJson(link, isHealthy ? 200 : 503, { health: String(isHealthy) });
  }

  async #checkHealth(): Promise<boolean> {
    try {
      return !this.#isClosing && (await this.#context.services.health());
    } catch (error) {
      logIfUnexpected(error, "health", this.#context.logger);
      return false;
    }
  }

  // ---- calls --------------------------------------------------------------------------------------------------------

  /** Authenticates a gRPC or JSON call, and then admits or refuses it. */
  #routeCall(arrival: Arrival): void {
    const { link, connection, protocol, method } = arrival;
    try {
      if (method === undefined) throw unimplemented(link.path);
      if (this.#isClosing) throw etcdError("stopped");

      const token = withoutBearer(protocol.metadata(link.headers, "token") ?? link.headers.authorization);
      const credentials = { token, certificate: connection.certificate, address: connection.address };
      const identify = (): Rights | PendingRights =>
        method.isPublic ? NO_RIGHTS : this.#context.services.identify(credentials);
      // A caller that is refused learns that at once, even if its stream would have to wait for an election.
      let rights = identify();

      const call = { link, connection, protocol, method, credentials, ...this.#leaderAndTimeoutOf(arrival) };
      if (call.requiresLeader && !this.#leadership.hasLeader()) {
        if (!method.isStream) throw etcdError("noLeader");
        rights = this.#afterElection(identify);
      }

      if (isPending(rights)) {
        this.#admitLater(call, rights).catch((error) => this.#refuse(arrival, error));
      } else {
        this.#admit(call, rights).start();
      }
    } catch (error) {
      this.#refuse(arrival, error);
    }
  }

  #refuse({ link, connection, protocol, method }: Arrival, thrown: unknown): void {
    const name = method?.name ?? "unknown";
    const error = publicError(thrown, name, this.#context.logger);
    // A call that was cancelled while it waited has no client left. Its link has closed already, so `trackReply` would
    // wait forever for the close event that releases the reply's memory.
    if (error.status === Status.cancelled || connection.socket.destroyed) {
      link.reset();
    } else {
      protocol.refuse(link, error, method?.isStream ?? false);
      connection.trackReply(link);
    }
    this.#context.onCall?.(name, error.status, 0);
  }

  /** Reads a call's `hasleader` and `grpc-timeout` headers. @throws EtcdError if they are malformed. */
  #leaderAndTimeoutOf({ link: { headers }, protocol }: Arrival): Pick<Admitted, "requiresLeader" | "timeoutMs"> {
    const requiresLeader = protocol.metadata(headers, "hasleader") === "true";
    const timeout = headers["grpc-timeout"] as string | undefined;
    const timeoutMs = timeout === undefined ? Infinity : timeoutMsOf(timeout);
    if (Number.isNaN(timeoutMs)) {
      throw new EtcdError(Status.invalidArgument, `kvraft: malformed grpc-timeout "${timeout?.slice(0, 20)}"`);
    }
    return { requiresLeader, timeoutMs };
  }

  /**
   * Delays a stream's admission until the node has a leader. etcd's clients end a watch for good at "no leader", and
   * when a leader shuts down, its watches reconnect just while the cluster has none.
   */
  #afterElection(identify: () => Rights | PendingRights): PendingRights {
    const { hasLeader, leaderWaitMs: timeoutMs = 0 } = this.#leadership;
    return async (signal) => {
      const isElected = await poll(this.#context.clock, { intervalMs: LEADER_POLL_MS, timeoutMs, signal }, hasLeader);
      if (!isElected) throw etcdError("noLeader");
      // Identify the caller again, because the verdict may have changed during the wait: its token may have
      // become invalid, or the services may have begun to refuse all calls (`Front.refuseSharded`).
      const rights = identify();
      return isPending(rights) ? rights(signal) : rights;
    };
  }

  async #admitLater(call: Routed, pending: PendingRights): Promise<void> {
    const { link, connection, timeoutMs } = call;
    const { clock } = this.#context;
    const deadlineMs = clock.now() + timeoutMs;
    const rights = await this.#unidentified.wait(link, connection.unauthenticatedHolder, timeoutMs, pending);
    if (connection.socket.destroyed) throw cancelledError();
    this.#admit({ ...call, timeoutMs: deadlineMs - clock.now() }, rights).start();
  }

  /** Checks a call against the limits, and registers its `Exchange`. @throws EtcdError if it exceeds a limit. */
  #admit(routed: Routed, rights: Rights): Exchange {
    const { link, connection, protocol, method, credentials, requiresLeader, timeoutMs } = routed;
    const context = this.#context;
    const { headers } = link;
    const isLogin = method.isPublic;
    const holder = isLogin ? connection.unauthenticatedHolder : authenticatedHolderOf(rights, connection);
    if (!isLogin && !connection.hasAuthenticated) this.#connections.authenticate(connection, holder);

    const isUnaryJson = protocol === GATEWAY && !method.isStream;
    if (isUnaryJson && Number(headers["content-length"]) > maxJsonBytes(context.requestLimits)) {
      throw etcdError("requestTooLarge");
    }

    const bytes = callBytesOf(headers);
    if (isLogin) this.#makeRoomForLogin(holder, bytes);
    const isConnectionFull = connection.calls.size >= context.limits.maxCallsPerConnection;
    const hasRoom = !isConnectionFull && this.#tryMakeRoom(holder, bytes, isLogin);
    if (!hasRoom) {
      const details = { user: rights.user, address: connection.address };
      context.logger.warn(details, "refused an etcd call, because its caller has too many open; look for a leak");
      throw etcdError("tooManyRequests");
    }

    const onClose = isLogin ? this.#onLoginClosed : connection.onCallClosed;
    const call = { holder, bytes, link, protocol, method, credentials, rights, requiresLeader, timeoutMs, onClose };
    const exchange = new Exchange(context, call);
    if (isLogin) {
      this.#logins.set(exchange, connection);
      this.#loginShares.change(holder, 1);
    }
    connection.calls.add(exchange);
    return exchange;
  }

  /** Returns whether one more call fits the limits. If memory is short, this first evicts buffers of the port. */
  #tryMakeRoom(holder: string, bytes: number, isLogin: boolean): boolean {
    const { budget, calls } = this.#context;
    if (isLogin && !this.#loginShares.fits(holder, 1)) return false;
    return calls.fits(holder, 1) && budget.memory.calls.fits(holder, bytes) && budget.makeRoom(holder, bytes);
  }

  /**
   * If a new login does not fit, this ends one that is waiting for its client. It picks the address with the most such
   * logins, then that address's connection with the most (because clients may share an address), and then the oldest
   * login.
   */
  #makeRoomForLogin(holder: string, bytes: number): void {
    const hasRoom = this.#tryMakeRoom(holder, bytes, /* isLogin */ true);
    if (hasRoom) return;

    const stalled = [...this.#logins.keys()].filter(({ isStalled }) => isStalled);
    const ofAddress = heaviestGroup(stalled, (login) => login.holder);
    const ofConnection = heaviestGroup(ofAddress, (login) => this.#logins.get(login));
    ofConnection[0]?.preempt();
  }

  readonly #onLoginClosed = (login: Exchange): void => {
    this.#logins.get(login)?.onCallClosed(login);
    this.#logins.delete(login);
    this.#loginShares.change(login.holder, -1);
  };
}

function authenticatedHolderOf({ user }: Rights, connection: Connection): string {
  return user || connection.namelessHolder;
}

function isGrpc(contentType: string | undefined): boolean {
  return contentType === "application/grpc" || /^application\/grpc(\+proto)?(;|$)/.test(contentType ?? "");
}

function replyJson(link: Link, status: number, body: object): void {
  link.reply(status, JSON_HEADERS, Buffer.from(JSON.stringify(body)));
}

function refuse(link: Link, httpStatus: number, status: number, text: string, headers = {}): void {
  link.reply(httpStatus, { ...JSON_HEADERS, ...headers }, errorBody(new EtcdError(status, `kvraft: ${text}`)));
}

function refuseVerb(link: Link, allow: string): void {
  refuse(link, 405, Status.unimplemented, `this path takes only ${allow}`, { allow });
}
