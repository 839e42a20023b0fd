// A node's address book, and its way to call the other nodes. `Peers` follows the member lists in the logs of all
// groups, keeps a connection to each member (connections.ts), and gives each group its RPC endpoints.
//
// `addressOf` takes a member's address from the first of these sources that has one:
//
// 1. The member list in the log. If the member was found elsewhere, `redirect` overrides that address.
// 2. The configuration. The list with which a cluster begins has no addresses.
// 3. A hint: an address that the member has announced when it connected, or that a peer has reported.
//
// Three terms recur. An end is an RPC endpoint. A node's standing is its report on itself and on the members
// (../protocol/standing.ts). A stranger is a node of another cluster.
//
// The class has three parts, in this order: the address book, the RPC endpoints and admin calls, and the state of the
// connections.

import type { Member, MemberList, ReplicatedLog } from "../../consensus/index.js";
import { RemoteError, type ClientEnd } from "../../labrpc/internal.js";
import { Internal, isIP, withDeadline, type Clock } from "../../runtime/index.js";
import { randomToken } from "../../service/internal.js";
import { isIdentityRefusal } from "../../transport/index.js";
import type { ConnectOptions, ListenOptions, NodeEnd, RefusedError } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import type { ResolvedNode } from "../config/config.js";
import { NODE_GROUP, type NodeAddress } from "../config/settings.js";
import type { Identity } from "../identity/identity.js";
import { isSlowAdminCall, NODE_SERVICE, type AdminReply } from "../protocol/admin.js";
import { groupEnd } from "../protocol/group-routes.js";
import type { Membership } from "../protocol/members.js";
import { JOINING_SERVICE, type Standing } from "../protocol/standing.js";
import type { NodeStatus, PeerStatus, Sample } from "../protocol/status.js";
import { keyOf, PeerConnections, type PeerConnection } from "./connections.js";
import { CrashHints } from "./crash-hints.js";
import { refusalOf } from "./local-end.js";

/** The timeout of an admin RPC to a peer. */
const ADMIN_TIMEOUT_MS = 1000;
/** Maximum number of nodes whose address is remembered although no list of this node has it. */
const MAX_HINTS = 64;

/**
 * Whether an RPC can carry entries or snapshots. Heartbeats and votes must not queue behind those (head-of-line
 * blocking).
 */
const isBulk = (method: string): boolean => /\.(AppendEntries|InstallSnapshot|Accept|Learn)$/.test(method);

interface Peer extends NodeAddress {
  readonly end: NodeEnd;
}

/** The part of a group's log that says who its members are, and takes hints about them. */
export type MemberSource = Pick<ReplicatedLog, "members" | "onMembers" | "leaderHint" | typeof Internal.suspectLeader>;

/** The other members of the cluster, as the logs of this node's groups name them, and the connections to them. */
export class Peers {
  /**
   * The members of all groups, this node included, sorted by id. Until a log names any, these are the configured nodes.
   */
  nodes: readonly NodeAddress[] = [];
  /** The options with which the node's listener admits peers and forwards the requests of clients to them. */
  readonly listenOptions: Pick<
    ListenOptions,
    "forwarding" | "instanceId" | "clusterIdentity" | "anyNodeId" | "onPeer" | "onPeerGone" | "onStranger"
  >;

  /** The nodes of other clusters that have called this one. Here and below, a key is `keyOf`: "id=host:port". */
  readonly #strangers = new Map<string, NodeAddress>();
  /** The other members, each with its connection. */
  #peers: readonly Peer[] = [];
  /** The addresses exactly as the member lists in the logs have them. */
  #listedAddresses: readonly NodeAddress[] = [];
  /** The generation of the newest member list. It rises with each change of members. */
  #generation = 0;
  /** The groups' logs. There are none while the node is starting, until `follow` is called. */
  #logs: readonly MemberSource[] = [];
  /**
   * The addresses that callers have announced or peers have reported. A node that lags knows its leader only by these.
   */
  readonly #hints = new Map<number, NodeAddress>();
  /** Maps the key of an outdated address in a member list to the address at which that member was found. */
  readonly #redirects = new Map<string, NodeAddress>();
  /** Counts the changes of addresses, so that an end knows when to look its address up again. */
  #addressVersion = 0;

  readonly #idListeners = new Set<() => void>();
  readonly #membershipListeners = new Set<() => void>();
  readonly #connections: PeerConnections;

  /**
   * The address that each peer has last announced. It is kept apart from `#hints`, where an outdated member list may
   * overwrite it, because a peer announces it only once per connection.
   */
  readonly #announcedAddresses = new Map<number, NodeAddress>();

  readonly #config: ResolvedNode;
  readonly #identity: Identity;
  readonly #clock: Clock;
  /** The random id of this process. It changes with every restart. */
  readonly #bootId: string;

  /** Connects at once, and reconnects whenever a connection is lost. */
  constructor(
    config: ResolvedNode,
    options: Pick<ConnectOptions, "runtime" | "sockets" | "logger" | "limits" | "memory" | "keyring">,
    identity: Identity,
  ) {
    const { address, myid, clusterId, engine } = config;
    this.#config = config;
    this.#identity = identity;
    this.#clock = options.runtime.clock;
    this.#bootId = randomToken(options.runtime);
    const instanceId = (): string | null => identity.announcedInstance;
    const clusterIdentity = (): string | null => identity.clusterIdentity;

    // Incoming connections. If a peer's connections show that it has crashed, each group is told to suspect that peer,
    // in case it was the leader.
    const crashes = new CrashHints(this.#clock, (id, closedAt) => {
      for (const log of this.#logs) log[Internal.suspectLeader]?.(id, closedAt);
    });
    this.listenOptions = {
      forwarding: { bootId: this.#bootId, peerOf: (id) => this.#peers.find((peer) => String(peer.id) === id)?.end },
      instanceId,
      clusterIdentity,
      anyNodeId: true,
      onStranger: (id, advertised) => this.#noteStranger(Number(id), advertised),
      onPeer: (id, advertised) => {
        crashes.onConnected(Number(id));
        this.#noteCaller(Number(id), advertised);
      },
      onPeerGone: (nodeId) => {
        for (const { id, end } of this.#peers) if (String(id) === nodeId) crashes.onDisconnected(id, end);
      },
    };

    // Outgoing connections.
    const caller = { as: { nodeId: String(myid) }, advertised: addressText(address), instanceId, clusterIdentity };
    // This runs whenever a connection or node.json has changed.
    const onChange = (): void => {
      // `membership` may differ now: a new connection brings a member's boot id, and node.json has the cluster's
      // identity.
      this.#notifyMembershipListeners();
      for (const { id, end } of this.#peers) {
        crashes.check(id, end);
        // Open the second connection, for entries and snapshots, in advance. A new leader sends its first entries at
        // once, and a TLS handshake would delay them by tens of milliseconds.
        end.openBulk();
      }
    };
    identity.onChange = onChange;
    this.#connections = new PeerConnections({
      ...options,
      ...caller,
      clusterId,
      engine,
      isBulk,
      isUntimed: isSlowAdminCall,
      onChange,
    });

    this.#refreshMembers();
    // After a restore from a backup, node.json has the addresses of the cluster's first members.
    for (const node of identity.restoredNodes) this.hint(node);
  }

  /** Follows the members of these logs from now on. */
  follow(logs: readonly MemberSource[]): void {
    this.#logs = logs;
    for (const log of logs) log.onMembers(() => this.#refreshMembers());
    this.#refreshMembers();
  }

  /** Calls `listener` after the ids of the members have changed. */
  onChange(listener: () => void): void {
    this.#idListeners.add(listener);
  }

  /** Calls `listener` whenever `membership` may have changed. Returns the function that unsubscribes it. */
  onMembership(listener: () => void): () => void {
    this.#membershipListeners.add(listener);
    return () => void this.#membershipListeners.delete(listener);
  }

  /**
   * Tells the peers that this node is listening, because it gets no heartbeats until they have reconnected. The signal
   * is a request for their standing, which older releases accept too. A peer that misses it reconnects after its
   * backoff.
   */
  inviteReconnects(): void {
    for (const node of this.nodes) {
      if (node.id === this.#config.myid) continue;
      const connected = this.#connections.to(node)?.end.ready({ timeoutMs: ADMIN_TIMEOUT_MS });
      connected?.then(() => this.standingOf(node)).catch(() => {});
    }
  }

  /** Reconnects to node `id` without waiting out the backoff, because it is known to be listening. */
  skipBackoff(id: number): void {
    this.#connections.skipBackoff(id);
  }

  /** Remembers the address that a peer has announced in its handshake. Beyond `MAX_HINTS`, the oldest is forgotten. */
  #noteCaller(id: number, address: string): void {
    const node = nodeAt(id, address);
    if (node !== undefined && node.port !== 0) this.#announcedAddresses.set(id, node);
    if (this.#announcedAddresses.size > MAX_HINTS) {
      this.#announcedAddresses.delete(this.#announcedAddresses.keys().next().value as number);
    }
    this.hint({ id, address });
  }

  #noteStranger(id: number, address: string): void {
    const node = nodeAt(id, address);
    if (node !== undefined && this.#strangers.size < MAX_HINTS) this.#strangers.set(keyOf(node), node);
  }

  /** Returns the nodes of other clusters that have called this one since the last call. */
  takeStrangers(): NodeAddress[] {
    const nodes = [...this.#strangers.values()];
    this.#strangers.clear();
    return nodes;
  }

  #notifyMembershipListeners(): void {
    for (const listener of this.#membershipListeners) listener();
  }

  /** Calls `member` at `node` from now on, instead of at its listed address, until no list has that address. */
  redirect(member: Member, node: NodeAddress): void {
    const listed = nodeAt(member.id, member.address);
    // Do nothing if the member has no listed address, or if its calls already go to `node`.
    if (listed === undefined || keyOf(this.#redirects.get(keyOf(listed)) ?? listed) === keyOf(node)) return;

    this.#redirects.set(keyOf(listed), node);
    this.#refreshMembers();
  }

  /** Remembers where a node can be reached. The address counts only if neither a list nor the configuration has one. */
  hint({ id, address }: Pick<Member, "id" | "address">): void {
    const node = nodeAt(id, address);
    const known = this.#hints.get(id);
    if (node === undefined || node.port === 0 || (known !== undefined && keyOf(known) === keyOf(node))) return;
    this.#hints.set(id, node);
    if (this.#hints.size > MAX_HINTS) this.#hints.delete(this.#hints.keys().next().value as number);
    this.#refreshMembers();
  }

  /** Derives the members and their addresses anew, connects to them, and notifies the listeners. */
  #refreshMembers(): void {
    const { myid, nodes: configured } = this.#config;
    // The committed members stay reachable during a change, because one of them may still lead.
    const lists = this.#logs.map((log) => log.members()).flatMap(({ committed, latest }) => [committed, latest]);
    lists.sort((a, b) => a.generation - b.generation);

    // Forget the redirect of each address that has left the lists.
    const listed = lists.flatMap(({ members }) => members.flatMap(({ id, address }) => nodeAt(id, address) ?? []));
    for (const key of this.#listedAddresses.map(keyOf)) {
      const isStillListed = listed.some((node) => keyOf(node) === key);
      if (!isStillListed) this.#redirects.delete(key);
    }
    this.#listedAddresses = listed;
    this.#addressVersion++;

    // Find the address at which to call each member. If the lists differ, the newest comes last, and wins in the Map.
    const resolved = lists.flatMap(({ members }) => members.flatMap((member) => this.addressOf(member) ?? []));
    const all = resolved.length > 0 ? resolved : configured;
    const idsBefore = String(this.ids);
    this.#generation = lists.at(-1)?.generation ?? 0;
    this.nodes = [...new Map(all.map((node) => [node.id, node])).values()].sort((a, b) => a.id - b.id);

    this.#connections.keep(all.filter(({ id }) => id !== myid));
    this.#peers = this.nodes.flatMap((node) => {
      const connection = node.id === myid ? undefined : this.#connections.to(node);
      return connection === undefined ? [] : [{ ...node, end: connection.end }];
    });

    if (String(this.ids) !== idsBefore) for (const listener of this.#idListeners) listener();
    this.#notifyMembershipListeners();
  }

  /**
   * Returns the address at which to call a member, or undefined if none of the sources at the top of this file has one.
   */
  addressOf({ id, address }: Pick<Member, "id" | "address">): NodeAddress | undefined {
    const listed = nodeAt(id, address);
    if (listed !== undefined) return this.#redirects.get(keyOf(listed)) ?? listed;
    return this.#config.nodes.find((node) => node.id === id) ?? this.#hints.get(id);
  }

  get myid(): number {
    return this.#config.myid;
  }

  /** The ids of the other members. */
  get ids(): number[] {
    return this.#peers.map(({ id }) => id);
  }

  /**
   * Returns every other node that may know the members: members, configured nodes, and nodes that this one has heard
   * of.
   */
  contacts(): NodeAddress[] {
    const all = [
      ...this.nodes,
      ...this.#listedAddresses,
      ...this.#config.nodes,
      ...this.#hints.values(),
      ...this.#announcedAddresses.values(),
    ];
    return [...new Map(all.map((node) => [keyOf(node), node])).values()].filter(({ id }) => id !== this.#config.myid);
  }

  /**
   * Fills in the addresses and incarnations (ids of data directories) that `list` lacks and this node knows. `own` is
   * this node's address. Pass it if the configured port is 0.
   */
  complete(list: MemberList, own: Omit<NodeAddress, "id"> = this.#config.address): MemberList {
    const identity = this.#identity;
    const members = list.members.map((member): Member => {
      const isOwn = member.id === this.#config.myid;
      const address = isOwn ? own : this.addressOf(member);
      const known = isOwn ? identity.incarnation : identity.incarnationOf(member.id);
      return {
        ...member,
        address: member.address || (address === undefined ? "" : addressText(address)),
        incarnation: member.incarnation || (identity.isPersistent ? (known ?? "") : ""),
      };
    });
    return { ...list, members };
  }

  /** Returns the current members, this node included. Clients learn them from this function alone. */
  membership(): Membership {
    const bootIdOf = (id: number): string => this.#peers.find((peer) => peer.id === id)?.end.bootId ?? this.#bootId;
    return {
      generation: this.#generation,
      members: this.nodes.map(({ id, host, port }) => ({ id, host, port, bootId: bootIdOf(id) })),
      cluster: {
        identity: this.#identity.clusterIdentity,
        instanceId: this.#identity.announcedInstance,
        hasLeader: this.#logs.some((log) => log.leaderHint() !== null),
      },
    };
  }

  // RPC endpoints and admin calls.

  /** Returns an RPC endpoint for the group on `member`. Calls resolve with null while its address is unknown. */
  endOf(member: Pick<Member, "id" | "address">, group: string): ClientEnd {
    return this.#endAt(member.id, () => this.addressOf(member), group);
  }

  /**
   * Returns an RPC endpoint for the group at the newest hint for node `id`, whatever the lists say. That is usually the
   * address that the node announced when it last connected.
   */
  callerEndOf(id: number, group: string): ClientEnd {
    const end = (): ClientEnd => this.#endAt(id, () => this.#hints.get(id), group);
    return { call: (method, args, hint) => end().call(method, args, hint) };
  }

  /** Returns an end that caches its connection, until that closes or some address changes. */
  #endAt(id: number, addressOf: () => NodeAddress | undefined, group: string): ClientEnd {
    let route: { readonly connection: PeerConnection; readonly end: ClientEnd } | undefined;
    let seenVersion = this.#addressVersion;
    const current = (): ClientEnd | undefined => {
      if (route === undefined || route.connection.isClosed || seenVersion !== this.#addressVersion) {
        seenVersion = this.#addressVersion;
        const address = addressOf();
        const connection = address && this.#connections.to(address);
        route = connection && { connection, end: groupEnd(connection.end, group) };
      }
      if (route !== undefined) route.connection.wasUsed = true;
      return route?.end;
    };
    return {
      call: (method, args, hint) => current()?.call(method, args, hint) ?? Promise.resolve(null),
      about: () => current()?.about?.() ?? { name: `node ${id}`, trouble: "its address is unknown" },
    };
  }

  /** Returns a lookup of the group's RPC endpoint on each peer, by id. It follows the members. */
  endsOf(group: string): Pick<ReadonlyMap<number, ClientEnd>, "get"> {
    const ends = new WeakMap<NodeEnd, ClientEnd>();
    return {
      get: (id) => {
        const end = this.#peers.find((peer) => peer.id === id)?.end;
        if (end !== undefined && !ends.has(end)) ends.set(end, groupEnd(end, group));
        return end && ends.get(end);
      },
    };
  }

  /**
   * Sends an admin RPC to a peer. Resolves to null if there is no reply within a second, and also if the peer refuses
   * or does not know the method, because every caller can retry.
   */
  call<R>(id: number, method: string, args: unknown): Promise<R | null> {
    const peer = this.#peers.find((each) => each.id === id);
    return peer === undefined ? Promise.resolve(null) : this.callAt(peer, method, args);
  }

  /** Like `call`, for a node that need not be a member. */
  callAt<R>(node: NodeAddress, method: string, args: unknown, timeoutMs?: number): Promise<R | null> {
    return this.#send<R>(node, method, args, timeoutMs).catch(() => null);
  }

  /** Asks a peer for its status. Resolves to null if it does not answer. */
  async statusOf(id: number): Promise<NodeStatus | null> {
    const reply = await this.call<AdminReply>(id, `${NODE_SERVICE}.Status`, []);
    return reply?.ok ? reply.status : null;
  }

  /** Returns the reason to give if a call to a peer has got no answer. */
  troubleOf(id: number): string {
    return this.#peers.find((peer) => peer.id === id)?.end.about().trouble ?? "it does not answer";
  }

  /** Asks any node what it knows of itself and of the members. Resolves to the reason if it does not answer. */
  async standingOf(node: NodeAddress): Promise<Standing | string> {
    const reply = await this.#send<Standing>(node, `${JOINING_SERVICE}.Standing`, []).catch((error: unknown) =>
      error instanceof RemoteError && error.code === "UNKNOWN_SERVICE" ? "it runs an older release" : null,
    );
    return reply ?? this.#connections.to(node)?.end.about().trouble ?? "it does not answer";
  }

  /** Whether the last attempt to connect to `node` has failed because it belongs to a cluster with another identity. */
  isStranger(node: NodeAddress): boolean {
    return isIdentityRefusal(this.#connections.to(node)?.end.state().error);
  }

  /** Asks a node of another cluster for its standing. Resolves to null if it does not answer. */
  async standingOfStranger(node: NodeAddress, signal?: AbortSignal): Promise<Standing | null> {
    // A stranger refuses a handshake that names this cluster's identity, so both kinds of connection omit it. If this
    // cluster was restored from a backup, `probe` also hides that restore's instance id, and this node's address.
    const isRestored = this.#identity.instanceId !== null;
    const end = isRestored ? this.#connections.probe(node) : this.#connections.anonymous(node);
    const deadline = { timeoutMs: ADMIN_TIMEOUT_MS, ...(signal && { signal }) };
    try {
      await end.ready(deadline);
      const sent = groupEnd(end, NODE_GROUP).call<Standing>(`${JOINING_SERVICE}.Standing`, []);
      return await withDeadline(this.#clock, "Standing", deadline, sent);
    } catch {
      return null;
    } finally {
      await end.close();
    }
  }

  async #send<R>(node: NodeAddress, method: string, args: unknown, timeoutMs = ADMIN_TIMEOUT_MS): Promise<R | null> {
    const end = this.#connections.to(node)?.end;
    if (end === undefined) return null;
    const deadline = { timeoutMs };

    // A connection that has just been opened may need longer than a call waits for it, so wait for it first. It may be
    // that new if this node is still starting (it has no logs yet), or if `node` is no member.
    const { status, error } = end.state();
    const mayBeJustOpened = this.#logs.length === 0 || !this.#peers.some((peer) => peer.end === end);
    if (status === "connecting" && error === null && mayBeJustOpened) {
      await end.ready(deadline);
    }
    return withDeadline(this.#clock, method, deadline, groupEnd(end, NODE_GROUP).call<R>(method, args));
  }

  // The state of the connections.

  /** Returns an error if most peers refuse this node; see `refusalOf`. */
  refusal(): RefusedError | null {
    return refusalOf(this.#peers.map(({ end }) => end));
  }

  /** Returns each peer's status, or the reason why it did not reply. */
  statuses(): Promise<Sample[]> {
    return Promise.all(
      this.#peers.map(async ({ id, host, port, end }): Promise<Sample> => {
        const status = await this.statusOf(id);
        const address = addressText({ host, port });
        if (status !== null) return { id, address, status, error: null };
        return { id, address, status, error: end.about().trouble ?? "it does not answer" };
      }),
    );
  }

  isConnected(id: number): boolean {
    return this.#peers.some((peer) => peer.id === id && peer.end.state().status === "ready");
  }

  /** Returns the round-trip time to the nearest majority, which includes this node. */
  roundTripMs(): number {
    const times = this.#peers.map(({ end }) => end.state().roundTripMs).sort((a, b) => a - b);
    return times[Math.ceil(times.length / 2) - 1] ?? 0;
  }

  /** Returns the round-trip time of the last ping to each connected peer, in milliseconds, by id. */
  pings(): Map<number, number> {
    return new Map(this.#peers.flatMap(({ id, end }) => (end.isResponsive ? [[id, end.state().lastPingMs ?? 0]] : [])));
  }

  /** Returns the IP addresses of the other members, as far as their names have resolved. */
  ipAddresses(): string[] {
    return this.#peers.flatMap(({ host, end }) => (isIP(host) === 0 ? (end.dns?.addresses() ?? []) : host));
  }

  status(): PeerStatus[] {
    return this.#peers.map(({ id, host, port, end }) => {
      const { status, missedPings = 0, error, inFlight, queuedBytes } = end.state();
      const address = addressText({ host, port });
      const dnsProblem = status === "ready" ? null : end.dns?.trouble();
      const problems = { error: error?.message ?? null, ...(dnsProblem && { dnsProblem }) };
      return { id, address, connection: status, missedPings, ...problems, inFlight, queuedBytes };
    });
  }

  async close(): Promise<void> {
    await this.#connections.close();
  }
}

/** The inverse of `addressText`. Returns undefined for "", the unknown address. */
function nodeAt(id: number, address: string): NodeAddress | undefined {
  const [, host, port] = /^\[?(.+?)\]?:(\d{1,5})$/.exec(address) ?? [];
  return host === undefined || Number(port) > 65_535 ? undefined : { id, host, port: Number(port) };
}
