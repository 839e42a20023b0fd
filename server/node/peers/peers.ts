// A node's way to call the other nodes. `Peers` follows the member lists in the logs of all groups, looks up each
// member's address (address-book.ts), keeps a connection to it (connections.ts), and gives each group its RPC
// endpoints.
//
// Three terms recur. An end is an RPC endpoint. A node's standing is its report on itself and on the members
// (../../protocol/standing.ts). A stranger is a node of another cluster.
//
// The class has four parts, in this order: the members, the groups' RPC endpoints, the admin calls, and the state of
// the connections.

import type { Member, MemberList, ReplicatedLog } from "../../../consensus/index.js";
import type { ClientEnd } from "../../../labrpc/internal.js";
import { Internal, isIP, withDeadline, type Clock } from "../../../runtime/index.js";
import { randomToken } from "../../../service/internal.js";
import { isIdentityRefusal, isWrongServer, RefusedError, silentLogger } from "../../../transport/index.js";
import type { ConnectOptions, ListenOptions, NodeEnd } from "../../../transport/index.js";
import { addressText } from "../../config/address-text.js";
import type { ResolvedNode } from "../../config/config.js";
import { ENGINE_NAMES, NODE_GROUP, type NodeAddress } from "../../config/settings.js";
import type { Identity } from "../identity/identity.js";
import { isSlowAdminCall, NODE_SERVICE, type AdminReply } from "../../protocol/admin.js";
import { groupEnd } from "../../protocol/group-routes.js";
import type { Membership } from "../../protocol/members.js";
import type { Sighting } from "../../protocol/split.js";
import { JOINING_SERVICE, type Standing } from "../../protocol/standing.js";
import type { NodeStatus, PeerStatus, Sample } from "../../protocol/status.js";
import { AddressBook, MAX_HINTS, nodeAt, type MemberAddress } from "./address-book.js";
import { keyOf, PeerConnections, type PeerConnection } from "./connections.js";
import { CrashHints } from "./crash-hints.js";
import { refusalOf } from "../../client/ends.js";
import { SplitWatch } from "./split-watch.js";

/** The timeout of an admin RPC to a peer. */
const ADMIN_TIMEOUT_MS = 1000;
/** The timeout of a probe on which it depends whether this node may serve, so that a slow link does not decide. */
const PROBE_TIMEOUT_MS = 5000;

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

  /** The nodes of other clusters that have called this one. The key is their `keyOf`. */
  readonly #strangers = new Map<string, NodeAddress>();
  /** The address that each peer has announced, by id, while that peer is connected to this node. */
  readonly #callers = new Map<number, string>();
  /** The other members, each with its connection. */
  #peers: readonly Peer[] = [];
  /** The generation of the newest member list. It rises with each change of members. */
  #generation = 0;
  /** The groups' logs. There are none while the node is starting, until `follow` is called. */
  #logs: readonly MemberSource[] = [];

  readonly #idListeners = new Set<() => void>();
  readonly #membershipListeners = new Set<() => void>();
  readonly #connections: PeerConnections;
  readonly #addresses: AddressBook;
  readonly #split: SplitWatch;

  readonly #config: ResolvedNode;
  /** The record of the node's data directory, which is stored in node.json. */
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
    this.#addresses = new AddressBook(config.nodes);
    this.#clock = options.runtime.clock;
    this.#bootId = randomToken(options.runtime);
    const instanceId = (): string | null => identity.announcedInstance;
    const clusterIdentity = (): string | null => identity.clusterIdentity;
    this.#split = new SplitWatch({
      clock: this.#clock,
      logger: options.logger ?? silentLogger,
      lineage: () => ({ identity: clusterIdentity(), instanceId: instanceId() }),
      ownSide: () => this.nodes.filter(({ id }) => id === myid || this.isConnected(id)),
      ask: (node, signal) => this.#askAddress(node, signal),
    });

    // Incoming connections. If a peer's connections show that it has crashed, each group is told to suspect that peer,
    // in case it was the leader.
    const crashes = new CrashHints(this.#clock, (id, closedAt) => {
      for (const log of this.#logs) log[Internal.suspectLeader]?.(id, closedAt);
    });
    const listenOptions: Peers["listenOptions"] & Pick<ListenOptions, "onOtherInstance"> = {
      forwarding: { bootId: this.#bootId, peerOf: (id) => this.#peers.find((peer) => String(peer.id) === id)?.end },
      instanceId,
      clusterIdentity,
      // The members change, so the listener accepts an authenticated node whatever its id.
      anyNodeId: true,
      onStranger: (id, advertised) => this.#noteStranger(Number(id), advertised),
      onOtherInstance: (claim) => this.#split.noteCaller(claim),
      onPeer: (id, advertised) => {
        if (advertised !== "") this.#callers.set(Number(id), advertised);
        crashes.onConnected(Number(id));
        const peer = { id: Number(id), address: advertised };
        this.#addresses.noteAnnounced(peer);
        this.hint(peer);
      },
      onPeerGone: (nodeId) => {
        this.#callers.delete(Number(nodeId));
        for (const { id, end } of this.#peers) if (String(id) === nodeId) crashes.onDisconnected(id, end);
      },
    };
    this.listenOptions = listenOptions;

    // Outgoing connections.
    const caller = { as: { nodeId: String(myid) }, advertised: addressText(address), instanceId, clusterIdentity };
    const onConnectionOrIdentityChange = (): void => {
      // `membership` may differ now: a new connection brings a member's boot id, and `identity` has the cluster's id.
      this.#notifyMembershipListeners();
      for (const { id, end } of this.#peers) {
        crashes.check(id, end);
        // Open the second connection, for entries and snapshots, in advance. A new leader sends its first entries at
        // once, and a TLS handshake would delay them by tens of milliseconds.
        end.openBulk();
      }
    };
    identity.onChange = onConnectionOrIdentityChange;
    this.#connections = new PeerConnections({
      ...options,
      ...caller,
      clusterId,
      engine,
      isBulk,
      isUntimed: isSlowAdminCall,
      onChange: onConnectionOrIdentityChange,
    });

    this.#refreshMembers();
    // After a restore from a backup, the data directory has the addresses of the cluster's first members.
    for (const node of identity.restoredNodes) this.hint(node);
  }

  // The members.

  get myid(): number {
    return this.#config.myid;
  }

  /** The ids of the other members. */
  get ids(): number[] {
    return this.#peers.map(({ id }) => id);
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
    const isChanged = this.#addresses.redirect(member, node);
    if (isChanged) this.#refreshMembers();
  }

  /** Remembers where a node can be reached. The address counts only if neither a list nor the configuration has one. */
  hint(member: MemberAddress): void {
    const isChanged = this.#addresses.hint(member);
    if (isChanged) this.#refreshMembers();
  }

  /** Derives the members and their addresses anew, connects to them, and notifies the listeners. */
  #refreshMembers(): void {
    const { myid, nodes: configured } = this.#config;
    // The committed members stay reachable during a change, because one of them may still lead.
    const lists = this.#logs.map((log) => log.members()).flatMap(({ committed, latest }) => [committed, latest]);
    lists.sort((a, b) => a.generation - b.generation);
    this.#addresses.setLists(lists);

    // Find the address at which to call each member. If the lists differ, the newest comes last, and wins in the Map.
    const resolved = lists.flatMap(({ members }) => members.flatMap((member) => this.addressOf(member) ?? []));
    const all = resolved.length > 0 ? resolved : configured;
    const peerIdsBefore = String(this.ids);
    this.#generation = lists.at(-1)?.generation ?? 0;
    this.nodes = [...new Map(all.map((node) => [node.id, node])).values()].sort((a, b) => a.id - b.id);

    this.#connections.keep(all.filter(({ id }) => id !== myid));
    this.#peers = this.nodes.flatMap((node) => {
      const connection = node.id === myid ? undefined : this.#connections.to(node);
      return connection === undefined ? [] : [{ ...node, end: connection.end }];
    });

    if (String(this.ids) !== peerIdsBefore) {
      for (const listener of this.#idListeners) listener();
    }
    this.#notifyMembershipListeners();
  }

  /** Returns the address at which to call a member, or undefined if it is unknown. */
  addressOf(member: MemberAddress): NodeAddress | undefined {
    return this.#addresses.addressOf(member);
  }

  /**
   * Returns every other node that may know the members: members, configured nodes, and nodes that this one has heard
   * of.
   */
  contacts(): NodeAddress[] {
    const all = [...this.nodes, ...this.#addresses.all()];
    return [...new Map(all.map((node) => [keyOf(node), node])).values()].filter(({ id }) => id !== this.#config.myid);
  }

  /**
   * Fills in the addresses and incarnations (ids of data directories) that `list` lacks and this node knows. `own` is
   * this node's address. Pass it if the configured port is 0, which stands for any free port.
   */
  complete(list: MemberList, own: Omit<NodeAddress, "id"> = this.#config.address): MemberList {
    const identity = this.#identity;
    const members = list.members.map((member): Member => {
      const isOwn = member.id === this.#config.myid;
      const address = isOwn ? own : this.addressOf(member);
      const recorded = isOwn ? identity.incarnation : identity.incarnationOf(member.id);
      const knownAddress = address === undefined ? "" : addressText(address);
      // Without a data directory, each start has a new incarnation, so none belongs in a list.
      const knownIncarnation = identity.isPersistent ? (recorded ?? "") : "";
      return {
        ...member,
        address: member.address || knownAddress,
        incarnation: member.incarnation || knownIncarnation,
      };
    });
    return { ...list, members };
  }

  /** Returns the current members, this node included. Clients learn them from this function alone. */
  membership(): Membership {
    // The one member that is not among the peers is this node.
    const bootIdOf = (id: number): string => this.#peers.find((peer) => peer.id === id)?.end.bootId ?? this.#bootId;
    const split = this.#split.authenticated;
    return {
      generation: this.#generation,
      members: this.nodes.map(({ id, host, port }) => ({ id, host, port, bootId: bootIdOf(id) })),
      cluster: {
        identity: this.#identity.clusterIdentity,
        instanceId: this.#identity.announcedInstance,
        hasLeader: this.#logs.some((log) => log.leaderHint() !== null),
        ...(split.length > 0 && { split }),
      },
    };
  }

  // The groups' RPC endpoints.

  /** Returns an RPC endpoint for the group on `member`. Calls resolve with null while its address is unknown. */
  endOf(member: MemberAddress, group: string): ClientEnd {
    return this.#cachingEnd(member.id, () => this.addressOf(member), group);
  }

  /**
   * Like `endOf`, but leads to the address that was last announced in a handshake under `id`, whatever the lists say.
   * If a replaced node connects after its successor, that is the wrong address until the successor connects again.
   */
  callerEndOf(id: number, group: string): ClientEnd {
    // Each call makes its own end, because an announced address can change without a new version of the address book.
    const end = (): ClientEnd => this.#cachingEnd(id, () => this.#addresses.callerAddressOf(id), group);
    return { call: (method, args, hint) => end().call(method, args, hint) };
  }

  /** Returns an end that calls `addressOf` again only when its connection has closed, or some address has changed. */
  #cachingEnd(id: number, addressOf: () => NodeAddress | undefined, group: string): ClientEnd {
    let route: { readonly connection: PeerConnection; readonly end: ClientEnd } | undefined;
    let seenVersion = this.#addresses.version;
    const current = (): ClientEnd | undefined => {
      if (route === undefined || route.connection.isClosed || seenVersion !== this.#addresses.version) {
        seenVersion = this.#addresses.version;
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

  // Admin calls.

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
    const reply = await this.#send<Standing>(node, `${JOINING_SERVICE}.Standing`, []).catch(() => null);
    return reply ?? this.#connections.to(node)?.end.about().trouble ?? "it does not answer";
  }

  /** Whether the last attempt to connect to `node` has failed because it belongs to a cluster with another identity. */
  isStranger(node: NodeAddress): boolean {
    return isIdentityRefusal(this.#connections.to(node)?.end.state().error);
  }

  /** Asks a node of another cluster for its standing. Resolves to null if it does not answer. */
  async standingOfStranger(node: NodeAddress, signal?: AbortSignal): Promise<Standing | null> {
    // A stranger refuses a handshake that names this cluster's identity, so open a connection that omits it. If this
    // cluster was restored from a backup, the connection must also hide that restore's id, and this node's address.
    const isRestored = this.#identity.instanceId !== null;
    const end = isRestored ? this.#connections.probe(node) : this.#connections.anonymous(node);
    return await this.#askOnce(end, signal);
  }

  /** Asks for the standing of whatever node runs at an address. A restore may have given it any id and engine. */
  async #askAddress(node: NodeAddress, signal: AbortSignal, timeoutMs?: number): Promise<Standing | null> {
    const own = this.#config.engine;
    for (const engine of new Set([own, ...ENGINE_NAMES])) {
      const standing = await this.#askOnce(this.#connections.probeAddress(node, engine), signal, timeoutMs);
      if (standing !== null) return standing;
    }
    return null;
  }

  /** Asks for the standing of the node behind a new connection, and closes that connection. */
  async #askOnce(end: NodeEnd, signal?: AbortSignal, timeoutMs = ADMIN_TIMEOUT_MS): Promise<Standing | null> {
    const deadline = { timeoutMs, ...(signal && { signal }) };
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

    // A call waits only briefly for its connection, and a first handshake may take longer. So wait here if the
    // connection may be new: this node is still starting (it has no logs yet), or `node` is no member.
    const { status, error } = end.state();
    const mayBeJustOpened = this.#logs.length === 0 || !this.#peers.some((peer) => peer.end === end);
    if (status === "connecting" && error === null && mayBeJustOpened) {
      await end.ready(deadline);
    }
    return withDeadline(this.#clock, method, deadline, groupEnd(end, NODE_GROUP).call<R>(method, args));
  }

  // The state of the connections.

  /**
   * Tells the peers that this node is listening, because it gets no heartbeats until they have reconnected. The signal
   * is a request for their standing. A peer that misses it reconnects after its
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

  /** @internal The nodes of both sides. It is empty unless the cluster is split by a restore. */
  get split(): Sighting[] {
    return this.#split.sightings;
  }

  /** @internal Looks for the other side of a split at the members' addresses, and logs what has changed. */
  checkForSplit(signal: AbortSignal): Promise<void> {
    return this.#split.check(this.refusing, signal);
  }

  /** @internal The nodes of later restores that have recently answered at a member's address. */
  get restores(): Sighting[] {
    return this.#split.restores;
  }

  /**
   * @internal The members at whose address the other side of a split may run. That side refuses this node because of
   * the instance, or earlier if the restore has given the address another node id or engine.
   */
  get refusing(): NodeAddress[] {
    return this.#peers.flatMap(({ end, ...node }) => {
      const { error } = end.state();
      if (error === null || isIdentityRefusal(error)) return [];
      return isWrongServer(error) || (error instanceof RefusedError && error.reason === "engine") ? node : [];
    });
  }

  /** @internal Asks what runs at the addresses of `refusing`. Resolves to the answers of the admitted nodes. */
  async probeRefusing(signal: AbortSignal): Promise<(Standing & { readonly node: NodeAddress })[]> {
    const probes = this.refusing.map(async (node) => {
      const standing = await this.#askAddress(node, signal, PROBE_TIMEOUT_MS);
      return standing?.isAdmitted === true ? [{ ...standing, node }] : [];
    });
    return (await Promise.all(probes)).flat();
  }

  /** @internal The ends of the members to which the first attempt to connect is still in flight. */
  get untried(): NodeEnd[] {
    return this.#peers.flatMap(({ end }) => {
      const { node, error } = end.state();
      return node === null && error === null ? end : [];
    });
  }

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
    // This node and half of its peers, rounded up, are a majority.
    const peersNeeded = Math.ceil(times.length / 2);
    return times[peersNeeded - 1] ?? 0;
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
      const announced = status === "ready" ? undefined : this.#callers.get(id);
      const problems = {
        error: error?.message ?? null,
        ...(dnsProblem && { dnsProblem }),
        ...(announced && { announced }),
      };
      return { id, address, connection: status, missedPings, ...problems, inFlight, queuedBytes };
    });
  }

  async close(): Promise<void> {
    await this.#connections.close();
  }
}
