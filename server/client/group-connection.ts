// Connects a client or a node to one shard group of a sharded store. store-routes.ts opens a `GroupConnection` for an
// entry of the shard map. The node that leads the map also uses it to learn the group's current addresses, and to
// confirm that the map has them (../node/shards/address-keeper.ts).

import { Internal, withDeadline } from "../../runtime/index.js";
import { StoppedError } from "../../service/internal.js";
import { lostGroupAdvice, type GroupEnds, type ShardGroup, type ShardMapState } from "../../shards/internal.js";
import { RefusedError } from "../../transport/index.js";
import { Discovery } from "./discovery.js";
import type { LinkOptions } from "./link.js";
import { Router } from "./router.js";
import { addressText } from "../config/address-text.js";
import { resolveSeeds } from "../config/seed-addresses.js";
import { DEFAULT_GROUP, NODE_GROUP } from "../config/settings.js";
import { NODE_SERVICE, type AdminReply } from "../protocol/admin.js";
import { ANNOUNCEMENTS_SERVICE, type MapAck } from "../protocol/members.js";

/**
 * If the group's nodes refuse the connection, calls are retried for this long before they fail. That gives the client
 * time to read the shard map again: the group may have left the store, and another cluster may have its addresses now.
 */
const REFUSAL_GRACE_MS = 1000;

/** The remedy if another cluster answers at a group's address. */
const WRONG_CLUSTER_ADVICE = "check the group's addresses and its data directories";

interface ConnectionOwner {
  /** Whether calls without a reply should fail instead of being retried. */
  readonly isClosed: () => boolean;
  readonly onClose: () => void;
}

/**
 * The connections to the cluster of one group of a sharded store. They follow its members, and never give up on a group
 * that is down.
 */
export class GroupConnection {
  readonly group: ShardGroup;
  readonly discovery: Discovery;
  readonly #options: LinkOptions;
  readonly #owner: ConnectionOwner;
  readonly #restoreListeners: (() => void)[] = [];
  #calls = 0;
  #refusedSinceMs: number | undefined;
  #closing: Promise<void> | undefined;

  /**
   * `options` has the credentials, and the `clusterId` for a group that names none. @throws ConfigError for a malformed
   * address.
   */
  constructor(group: ShardGroup, options: LinkOptions, owner: ConnectionOwner) {
    const { clusterId = options.clusterId } = group;
    this.group = group;
    this.#options = options;
    this.#owner = owner;
    this.discovery = new Discovery(resolveSeeds(group.servers), { ...options, clusterId }, group.clusterIdentity);
    this.discovery.onRestored(() => this.onRestored());
  }

  /**
   * Returns the endpoints of the group's servers. Closing them closes this connection.
   *
   * `hasJoined` says that the group has joined its store, so its addresses and cluster id were right once. If another
   * cluster answers at those addresses, calls are then retried instead of failing: a machine has been reused, and the
   * caller has made no mistake.
   */
  ends(hasJoined = false): GroupEnds {
    // If the group's identity is given, the router's usual remedy of restarting the client would not help.
    const advice =
      this.group.clusterIdentity === undefined
        ? undefined
        : `${WRONG_CLUSTER_ADVICE}; ${lostGroupAdvice(this.group.name)}`;
    const router = new Router(this.discovery, this.#options.runtime.clock, advice);
    const servers = router.servers(this.group.group ?? DEFAULT_GROUP, () => this.#fatalError(hasJoined));

    // `GroupEnds` is an array of endpoints with three more methods. The first two subscribe to this connection's
    // events.
    return Object.assign(servers, {
      [Internal.onRestored]: (listener: () => void): void => void this.#restoreListeners.push(listener),
      [Internal.onDisconnected]: (listener: () => void): void => this.#subscribeToDisconnects(listener),
      close: () => this.close(),
    });
  }

  /** Calls `listener` whenever the last usable link to the group is lost, except by `close`. */
  #subscribeToDisconnects(listener: () => void): void {
    let wasConnected = false;
    this.discovery.onChange(() => {
      const isConnected = this.discovery.links.some(({ isUsable }) => isUsable);
      if (wasConnected && !isConnected && this.#closing === undefined) listener();
      wasConnected = isConnected;
    });
  }

  /**
   * Returns the identity (the random id) of the connected cluster, or undefined if it has none or no member replies.
   */
  async fetchIdentity(timeoutMs: number): Promise<string | undefined> {
    const reply = await this.#call<AdminReply>(`${NODE_SERVICE}.Status`, [], timeoutMs);
    return reply?.ok ? (reply.status.clusterIdentity ?? undefined) : undefined;
  }

  /**
   * Tells the group's cluster which addresses the shard map has `stored` for it, so that the cluster may promote the
   * learners at those addresses to voters. `stored` is null if the map no longer tracks the cluster's members. Returns
   * whether the cluster has logged this acknowledgement. @throws TimeoutError
   */
  async sendReceipt(
    { store, revision }: ShardMapState,
    stored: readonly string[] | null,
    timeoutMs: number,
  ): Promise<boolean> {
    const { listed: membership } = this.discovery;
    if (membership === null) return false;

    const members = membership.members.map(addressText);
    // The map cannot track the members if it has other addresses for them, such as that of a load balancer.
    const tracksMembers = stored !== null && this.usesAdvertised;
    const ack: MapAck = {
      store: store.id,
      group: this.group.group ?? DEFAULT_GROUP,
      revision,
      generation: membership.generation,
      servers: tracksMembers ? stored.filter((address) => members.includes(address)) : null,
    };
    const reply = await this.#call<{ isLogged: boolean }>(`${ANNOUNCEMENTS_SERVICE}.Receipt`, ack, timeoutMs);
    return reply?.isLogged === true;
  }

  /**
   * Calls a service of any connected member. Resolves to null if there is none, or if it does not reply.
   * @throws TimeoutError
   */
  async #call<R>(method: string, args: unknown, timeoutMs: number): Promise<R | null> {
    // The members take turns, because one may be cut off from the others.
    const usable = this.discovery.links.filter(({ isUsable, isRemoved }) => isUsable && !isRemoved);
    const link = usable[this.#calls++ % usable.length];
    if (link === undefined) return null;
    const reply = link.end.call<R>(`${NODE_GROUP}/${method}`, args);
    return withDeadline(this.#options.runtime.clock, method, { timeoutMs }, reply);
  }

  /**
   * Call it when the group has been restored from a backup, and so has lost its sessions and leases. It runs the
   * listeners that were registered on the endpoints from `ends`.
   */
  onRestored(): void {
    for (const listener of this.#restoreListeners) listener();
  }

  /**
   * Whether the map has the addresses that the group's members advertise, and not those of a load balancer or a tunnel.
   * Only addresses that have answered are checked.
   */
  get usesAdvertised(): boolean {
    // `node` is what the node at an address has said about itself in its handshake.
    const answered = this.discovery.seeds.filter(({ end }) => end.state().node !== null);
    if (answered.length === 0) return false;
    return answered.every(({ address, end }) => end.state().node?.advertised === addressText(address));
  }

  /**
   * Returns the addresses that the map should have for the group: those of its members if `usesAdvertised`, else the
   * given ones.
   */
  currentServers(): readonly string[] {
    const { servers } = this.group;
    const { listed: membership } = this.discovery;
    if (membership === null || !this.usesAdvertised) return servers;

    // Port 0 stands for any free port, so it is no address to connect to.
    const members = membership.members.flatMap((member) => (member.port === 0 ? [] : addressText(member)));
    // Drop the addresses of removed nodes. The generation counts the changes of members, so at 0 no node has been
    // removed yet, and all given addresses stay.
    const kept = membership.generation === 0 ? servers : servers.filter((address) => members.includes(address));
    return members.length === 0 ? servers : [...new Set([...kept, ...members])];
  }

  /**
   * Closes the connections. A call in flight gets no reply, so that its client retries it at the group's new addresses.
   */
  close(): Promise<void> {
    this.#owner.onClose();
    return (this.#closing ??= this.discovery.close());
  }

  /** Returns the error with which calls should fail, or null if they should be retried. */
  #fatalError(hasJoined: boolean): Error | null {
    if (this.#owner.isClosed()) return new StoppedError("the client was closed before this call completed");
    if (this.#closing !== undefined) return null;

    // A node of another cluster refuses with the reason "cluster". If the group's cluster is known, from the map or
    // because this connection has reached it, such a node only counts as dead: the map may soon get the new addresses.
    const refusal = this.discovery.refusal();
    const isClusterKnown = hasJoined || this.group.clusterIdentity !== undefined || this.discovery.home.isKnown;
    if (refusal === null || (isClusterKnown && refusal.reason === "cluster")) {
      this.#refusedSinceMs = undefined;
      return null;
    }

    // A refusal is fatal only once it has lasted for the grace period.
    const nowMs = this.#options.runtime.clock.now();
    this.#refusedSinceMs ??= nowMs;
    if (nowMs - this.#refusedSinceMs < REFUSAL_GRACE_MS) return null;
    return refusalBy(this.group, refusal);
  }
}

/** Adds the group and the remedy to the refusal of a connection. */
export function refusalBy({ name, servers }: ShardGroup, { reason, message }: RefusedError): RefusedError {
  const advice =
    reason === "cluster"
      ? `name the group's clusterId when it joins (--group-cluster-id)`
      : "all clusters of a store need the same secret, TLS authority and users";
  return new RefusedError(
    reason,
    `group ${name} at ${servers.join(",")} refuses the connection: ${message}; ${advice}`,
  );
}
