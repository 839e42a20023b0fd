// Connects a client or a node to one shard group of a sharded store. store-routes.ts opens a `GroupConnection` for an
// entry of the shard map. The node that leads the map also uses it to learn the group's current addresses, and to
// confirm that the map has them (../shard-duties/address-keeper.ts).

import { Internal, withDeadline } from "../../runtime/index.js";
import { StoppedError, supports } from "../../service/internal.js";
import { ifLost, type GroupEnds, type ShardGroup, type ShardMapState } from "../../shards/internal.js";
import { RefusedError } from "../../transport/index.js";
import { Discovery } from "../client/discovery.js";
import type { LinkOptions } from "../client/link.js";
import { Router } from "../client/router.js";
import { addressText } from "../config/address-text.js";
import { resolveSeeds } from "../config/seed-addresses.js";
import { DEFAULT_GROUP, NODE_GROUP } from "../config/settings.js";
import { NODE_SERVICE, type AdminReply } from "../protocol/admin.js";
import { ANNOUNCEMENTS_SERVICE, type MapAck } from "../protocol/members.js";

/**
 * If the group's nodes refuse the connection, calls are retried for this long before they fail. Meanwhile their router
 * reads the shard map again: the group may have left, and another cluster may have its addresses now.
 */
const REFUSAL_GRACE_MS = 1000;

const STRANGER_ADVICE = "check the group's addresses and its data directories";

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
   * Returns the endpoints of the group's servers. Closing them closes this connection. If the group `hasJoined` its
   * store, its addresses and cluster id were right once, so another cluster there is a reused machine and no mistake of
   * the caller.
   */
  ends(hasJoined = false): GroupEnds {
    const advice =
      this.group.clusterIdentity === undefined ? undefined : `${STRANGER_ADVICE}; ${ifLost(this.group.name)}`;
    const router = new Router(this.discovery, this.#options.runtime.clock, advice);
    const servers = router.servers(this.group.group ?? DEFAULT_GROUP, () => this.#fatalError(hasJoined));
    const onRestored = (listener: () => void): void => void this.#restoreListeners.push(listener);
    const onDisconnected = (listener: () => void): void => {
      let wasConnected = false;
      this.discovery.onChange(() => {
        const isConnected = this.discovery.links.some(({ isUsable }) => isUsable);
        if (wasConnected && !isConnected && this.#closing === undefined) listener();
        wasConnected = isConnected;
      });
    };
    return Object.assign(servers, {
      [Internal.onRestored]: onRestored,
      [Internal.onDisconnected]: onDisconnected,
      close: () => this.close(),
    });
  }

  /**
   * Returns the identity of the cluster that this connection has met, which is that cluster's random id. Returns
   * undefined while its cluster version still admits a release that has no identities.
   */
  async lastingIdentity(timeoutMs: number): Promise<string | undefined> {
    const reply = await this.#call<AdminReply>(`${NODE_SERVICE}.Status`, [], timeoutMs);
    const { clusterIdentity, clusterVersion = 1 } = reply?.ok ? reply.status : {};
    return supports(clusterVersion, "clusterIdentity") ? (clusterIdentity ?? undefined) : undefined;
  }

  /**
   * Tells the cluster that the map has these addresses of it, so that it may promote the learners at those addresses to
   * voters. A `stored` of null says that the map no longer follows the cluster. Returns whether the cluster has logged
   * this acknowledgement. @throws TimeoutError
   */
  async sendReceipt(
    { store, revision }: ShardMapState,
    stored: readonly string[] | null,
    timeoutMs: number,
  ): Promise<boolean> {
    const { listed } = this.discovery;
    if (listed === null) return false;
    const members = listed.members.map(addressText);
    const ack: MapAck = {
      store: store.id,
      group: this.group.group ?? DEFAULT_GROUP,
      revision,
      generation: listed.generation,
      servers: stored !== null && this.usesAdvertised ? stored.filter((address) => members.includes(address)) : null,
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

  /** Tells the users of the endpoints that the group has lost their sessions and leases. */
  onRestored(): void {
    for (const listener of this.#restoreListeners) listener();
  }

  /**
   * Whether the map has the addresses that the group's members advertise, and not those of a load balancer or a tunnel.
   * Only addresses that have answered are checked.
   */
  get usesAdvertised(): boolean {
    const met = this.discovery.seeds.filter(({ end }) => end.state().node !== null);
    return met.length > 0 && met.every(({ address, end }) => end.state().node?.advertised === addressText(address));
  }

  /**
   * Returns the addresses that the map should have for the group: those of its members if `usesAdvertised`, else the
   * given ones.
   */
  currentServers(): readonly string[] {
    const { servers } = this.group;
    const { listed } = this.discovery;
    if (listed === null || !this.usesAdvertised) return servers;
    const members = listed.members.flatMap((member) => (member.port === 0 ? [] : addressText(member)));
    // Until the members have changed, an address that is not among them cannot be that of a removed node.
    const kept = listed.generation === 0 ? servers : servers.filter((address) => members.includes(address));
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
    // Another cluster's node at the address of a known cluster counts as a dead node: the map may be about to get the
    // new addresses.
    const found = this.discovery.refusal();
    const isKnown = hasJoined || this.group.clusterIdentity !== undefined || this.discovery.home.isKnown;
    const refusal = isKnown && found?.reason === "cluster" ? null : found;
    const nowMs = this.#options.runtime.clock.now();
    this.#refusedSinceMs = refusal === null ? undefined : (this.#refusedSinceMs ?? nowMs);
    if (refusal === null || nowMs - (this.#refusedSinceMs as number) < REFUSAL_GRACE_MS) return null;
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
