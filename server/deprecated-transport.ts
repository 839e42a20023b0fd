// `listen` and `connectTo` as "kvraft/server" exports them. They wrap the functions of transport/, and add the
// deprecated options `groups` and `group`, so that programs written for release 0.1.0 keep working. The transport knows
// no groups, so a group becomes a prefix of the method name, as in "kv/Service.Method" (protocol/group-routes.ts).

import type { CallHint, Server } from "../labrpc/internal.js";
import { CALL_OPTIONS, checkOptions, InvalidArgumentError, type CallOptions } from "../runtime/index.js";
import { invalidOptions } from "../service/internal.js";
import * as transport from "../transport/index.js";
import { groupServices, type Offering } from "./protocol/group-routes.js";

// The option names that `listen` and `connectTo` accept. Both take those of an endpoint.
const ENDPOINT_OPTIONS = [
  "runtime",
  "sockets",
  "clusterId",
  "engine",
  "tls",
  "secret",
  "keyring",
  "limits",
  "logger",
  "memory",
  "coalesce",
  "host",
  "port",
];
const LISTEN_OPTIONS = [
  ...ENDPOINT_OPTIONS,
  "advertise",
  "nodeId",
  "server",
  "groups",
  "members",
  "users",
  "allowUnauthenticated",
  "roundTripMs",
  "forwarding",
  "anyNodeId",
  "knownNodes",
  "onPeer",
  "onPeerGone",
  "onStranger",
  "onOtherInstance",
  "onLogin",
  "connectionBudget",
  "instanceId",
  "clusterIdentity",
];
const CONNECT_OPTIONS = [
  ...ENDPOINT_OPTIONS,
  "as",
  "expectNodeId",
  "isBulk",
  "isUntimed",
  "backgroundMethod",
  "useReserve",
  "onChange",
  "group",
  "advertised",
  "instanceId",
  "clusterIdentity",
];

/** The options of `listen`, which serves RPCs over TCP. */
export interface ListenOptions extends Omit<transport.ListenOptions, "server"> {
  /**
   * The services that callers reach by "Service.Method": one server for all, or one for each role. Required without
   * `groups`.
   */
  server?: transport.ListenOptions["server"];
  /** @deprecated Use `server`, with a distinct name for each service. */
  groups?: Readonly<Record<string, Server | { readonly peer: Server; readonly client: Server }>>;
}

/** The options of `connectTo`, which connects to one server. */
export interface ConnectOptions extends transport.ConnectOptions {
  /**
   * @deprecated Leave it out and call "group/Service.Method", or "Service.Method" if the other side listens with
   * `server`.
   */
  group?: string;
}

/** An RPC endpoint that reaches one server over TCP, and reconnects whenever the connection is lost. */
export interface TcpEnd extends transport.TcpEnd {
  /**
   * Returns an end to another group over the same connections, which stay open until all their ends are closed.
   * @deprecated Call "group/Service.Method" on an end without a group.
   */
  forGroup(group: string): TcpEnd;
}

interface ConnectionInfo extends transport.ConnectionInfo {
  /** @deprecated Use `name`. This is "" for a client. */
  readonly nodeId: string;
}

/** A listening RPC server, as `listen` returns it. */
export interface TransportServer extends transport.TransportServer {
  /** Returns the connections that have finished their handshake. A peer that sends bulk data has two. */
  connections(): ConnectionInfo[];
}

/**
 * Listens, and serves labrpc services to callers that prove to belong to the cluster.
 * @throws InvalidArgumentError for wrong options; UnsafeBindError (UNSAFE_BIND) for an address that other machines can
 * reach without tls, secret or `allowUnauthenticated`; ListenError (LISTEN_FAILED) if the address cannot be bound.
 */
export async function listen(given: ListenOptions): Promise<TransportServer> {
  checkOptions("listen", given, LISTEN_OPTIONS);
  const { groups, server, ...options } = given;
  if (groups !== undefined && server !== undefined) {
    throw new InvalidArgumentError("both server and groups are given; leave groups out");
  }

  const services = groups === undefined ? (server as transport.ListenOptions["server"]) : routerOf(groups);
  const listening = await transport.listen({ ...options, server: services });

  // Replace the server's `connections` method with one that adds the deprecated field `nodeId` to each result.
  const originalConnections = listening.connections.bind(listening);
  const connections = (): ConnectionInfo[] =>
    originalConnections().map((info) => ({ ...info, nodeId: info.role === "peer" ? info.name : "" }));
  return Object.assign(listening, { connections });
}

/** Returns the services for peers and for clients, which pass each call to the group that its prefix names. */
function routerOf(groups: NonNullable<ListenOptions["groups"]>): transport.ListenOptions["server"] {
  const serversByGroup = new Map<string, Offering>();
  for (const [name, group] of Object.entries(groups)) {
    transport.checkName("a group's name", name);
    // A group is either a pair of servers, or one `Server` for both roles. Only a `Server` has the method `accept`.
    serversByGroup.set(name, { servers: "accept" in group ? { peer: group, client: group } : group });
  }
  if (serversByGroup.size === 0) throw new InvalidArgumentError("groups must name at least one labrpc Server");
  return { peer: groupServices(serversByGroup, "peer"), client: groupServices(serversByGroup, "client") };
}

/** An RPC endpoint that shares reference-counted connections with others, and may direct its calls to one group. */
class SharedEnd implements TcpEnd {
  readonly #inner: transport.TcpEnd;
  /** The open endpoints that share the connections of `#inner`. */
  readonly #open: Set<SharedEnd>;
  readonly #group: string | undefined;

  constructor(inner: transport.TcpEnd, open: Set<SharedEnd>, group: string | undefined) {
    this.#inner = inner;
    this.#open = open;
    this.#group = group;
    open.add(this);
  }

  call<Reply = unknown>(method: string, args: unknown, hint?: CallHint): Promise<Reply | null> {
    if (!this.#open.has(this)) return Promise.resolve(null);
    return this.#inner.call(this.#group === undefined ? method : `${this.#group}/${method}`, args, hint);
  }

  forGroup(group: string): TcpEnd {
    transport.checkName("group", group);
    if (this.#open.has(this)) return new SharedEnd(this.#inner, this.#open, group);
    throw new transport.DisconnectedError("this end was closed; take the group from one that is open");
  }

  ready(options?: CallOptions): Promise<void> {
    const invalid = invalidOptions("ready", options, CALL_OPTIONS);
    if (invalid) return Promise.reject(invalid);
    if (this.#open.has(this)) return this.#inner.ready(options);
    return Promise.reject(new transport.DisconnectedError("this end was closed"));
  }

  state(): transport.EndState {
    const state = this.#inner.state();
    return this.#open.has(this) ? state : { ...state, status: "closed" };
  }

  about(): ReturnType<transport.TcpEnd["about"]> {
    return this.#inner.about();
  }

  close(): Promise<void> {
    this.#open.delete(this);
    return this.#open.size === 0 ? this.#inner.close() : Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/**
 * Returns a ClientEnd to one server. It connects at once, and reconnects with backoff whenever the connection is lost;
 * `state()`, `ready()` and the logger report on that.
 * @throws InvalidArgumentError for wrong options.
 */
export function connectTo(given: ConnectOptions): TcpEnd {
  checkOptions("connectTo", given, CONNECT_OPTIONS);
  const { group, ...options } = given;
  if (group !== undefined) transport.checkName("group", group);
  return new SharedEnd(transport.connectTo(options), new Set(), group);
}
