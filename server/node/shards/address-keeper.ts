// A background task of the node that leads a shard map (node-mover.ts starts it). The map lists each shard group with
// its addresses and its cluster's identity. This task updates both, and then sends the group an acknowledgement, which
// the group awaits before it promotes a new member to a voter (../membership/announcements.ts).
//
// A cluster's identity is its random id. The keeper has a `GroupConnection` to each group, and compares the map's entry
// (`connection.group`) with what the group's nodes report (`connection.discovery`).

import { ignoreExpected, onAbort, type CallOptions, type Clock } from "../../../runtime/index.js";
import { groupsOf, type ShardGroup, type ShardMapState } from "../../../shards/internal.js";
import { reportTo, singleFlight, type Logger, type SingleFlight } from "../../../transport/index.js";
import { addressText } from "../../config/address-text.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import { WRITE_DEADLINE } from "../../protocol/admin.js";
import type { GroupConnection } from "../../client/group-connection.js";
import { identifyJoined } from "./identities.js";
import type { StoreRoutes } from "../../client/store-routes.js";

/** The map is read at this interval, and whenever its groups or their members change. */
const POLL_MS = 5000;
/**
 * A group that leaves a read unanswered for this long counts as down. Calls to the map have no timeout: this node leads
 * the map, and the keeper is aborted when the node loses that leadership.
 */
const READ_TIMEOUT_MS = 3000;
/** The pause after an acknowledgement that a group could not log. */
const RETRY_MS = 1000;

export interface AddressKeeperOptions {
  readonly routes: StoreRoutes;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Keeps the addresses in the shard map up to date, so that new clients can reach a group whose machines have all been
 * replaced. It follows the members of each group, and stores a configuration that differs only in their addresses. A
 * group that is leaving is followed until its last shard has moved. It also records the identity of a group that has
 * joined without one.
 */
export class AddressKeeper {
  readonly #options: AddressKeeperOptions;
  readonly #connections = new Map<string, GroupConnection>();
  /** Runs one task at a time for each group, so that a dead group delays no other. */
  readonly #inBackground: SingleFlight<GroupConnection>;
  /** The `summaryOf` each group at its last acknowledgement. */
  readonly #acknowledged = new WeakMap<GroupConnection, string>();
  /** Whether something has changed since the current update began, so that the next one follows without a pause. */
  #isStale = false;
  #wake: (() => void) | undefined;

  constructor(options: AddressKeeperOptions) {
    this.#options = options;
    this.#inBackground = singleFlight(reportTo(options, "following a shard group has failed"));
  }

  /** Acts at once if a group has joined, has left or was given other addresses. */
  notice(state: ShardMapState): void {
    const groups = [...groupsOf(state).values()];
    const isFollowed = (group: ShardGroup): boolean =>
      JSON.stringify(this.#connections.get(group.name)?.group) === JSON.stringify(group);
    if (groups.length !== this.#connections.size || !groups.every(isFollowed)) this.#onChange();
  }

  /** Resolves once `signal` is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    onAbort(signal, () => this.#onChange());
    try {
      while (!signal.aborted) {
        this.#isStale = false;
        await this.#update({ signal }).catch(ignoreExpected);
        if (!this.#isStale) await this.#pause();
      }
    } finally {
      await Promise.all(Array.from(this.#connections.values(), (connection) => connection.close()));
    }
  }

  async #update(limits: CallOptions): Promise<void> {
    const controller = this.#options.routes.controller();
    const state = await controller.state(limits);
    this.#syncConnections(state);

    // Record the identity of each group that has none in the map. Only the other groups get an acknowledgement.
    const connections = [...this.#connections.values()];
    for (const connection of connections) {
      if (connection.group.clusterIdentity === undefined) {
        this.#inBackground(connection, () => this.#recordIdentity(connection, state, limits));
      } else {
        this.#inBackground(connection, () => this.#acknowledge(connection, state));
      }
    }

    const found = await Promise.all(connections.map((connection) => this.#findNewAddresses(connection, limits)));
    await this.#storeAddresses(state, found.flat(), limits);
  }

  /** Stores in the map the identity of a group that has joined without one. */
  async #recordIdentity(connection: GroupConnection, state: ShardMapState, limits: CallOptions): Promise<void> {
    const { logger, routes } = this.#options;
    const { group, discovery } = connection;
    const hasShownIdentity = discovery.home.identity !== null;
    if (!hasShownIdentity) return;

    const clusterIdentity = await connection.fetchIdentity(READ_TIMEOUT_MS);
    if (clusterIdentity === undefined) return;

    const identified = { ...group, clusterIdentity };
    if (!(await identifyJoined(routes.controller(), state, identified, limits))) return;
    logger.info({ shardGroup: group.name, clusterIdentity }, `the shard map has the identity of group ${group.name}`);
    this.#onChange();
  }

  /**
   * Sends a group the acknowledgement that its promotions wait for, with the RPC `Receipt`. It is sent again only after
   * the group's addresses or members have changed.
   */
  async #acknowledge(connection: GroupConnection, state: ShardMapState): Promise<void> {
    const summary = summaryOf(connection);
    const hasListedMembers = connection.discovery.listed !== null;
    if (!hasListedMembers || this.#acknowledged.get(connection) === summary) return;

    const { servers } = connection.group;
    const isLogged = await connection.sendReceipt(state, servers, WRITE_DEADLINE.timeoutMs).catch(ignoreExpected);
    if (isLogged) {
      this.#acknowledged.set(connection, summary);
    } else if (isReachable(connection)) {
      await sleepUnlessClosed(connection, RETRY_MS);
    }

    // Run another update, because the call may have failed, or the members may have changed during it. A group that is
    // down needs none: its connection starts an update when it is reachable again.
    if (isReachable(connection)) this.#onChange();
  }

  /** Returns an array with the group at its new addresses, or an empty array if there is nothing to store. */
  async #findNewAddresses(connection: GroupConnection, limits: CallOptions): Promise<ShardGroup[]> {
    const group = { ...connection.group, servers: connection.currentServers() };
    if (String(group.servers) === String(connection.group.servers)) return [];
    if (group.clusterIdentity !== undefined) return [group];

    // Without an identity, the connection may have reached another cluster that has taken over an address. So run the
    // check for joining groups, as a dry run. It fails for a cluster that is enrolled in another store or under another
    // name. So if it reports any enrolment (`member`), that is the right one.
    const controller = this.#options.routes.controller();
    const report = await controller
      .admit(group, { ...limits, timeoutMs: READ_TIMEOUT_MS, dryRun: true })
      .catch(ignoreExpected);
    const isSameGroup = Boolean(report?.member);
    return isSameGroup ? [group] : [];
  }

  async #storeAddresses(state: ShardMapState, updates: readonly ShardGroup[], limits: CallOptions): Promise<void> {
    const { logger, routes } = this.#options;
    const controller = routes.controller();
    const { config } = state;

    // A group that is leaving is no longer in the configuration, but still has shards. Its addresses are stored with
    // those shards.
    for (const group of updates) {
      if (config.groups.some(({ name }) => name === group.name)) continue;
      await controller.readdress(state, group, limits);
      this.#isStale = true;
    }

    // The addresses of all other groups go into a new configuration.
    const groups = readdressed(config.groups, updates);
    const changed = groups.filter(({ servers }, i) => String(servers) !== String(config.groups[i]?.servers));
    if (changed.length === 0) return;
    const isStored = await controller.propose({ ...config, number: config.number + 1, groups }, limits);
    this.#isStale = true;
    if (!isStored) return;
    for (const { name, servers } of changed) {
      logger.info({ shardGroup: name, servers }, `the shard map has the new addresses of group ${name}`);
    }
  }

  /** Tells a group that has left that its changes of members need not wait for the map any more. */
  async #release(connection: GroupConnection, state: ShardMapState): Promise<void> {
    try {
      if (connection.group.clusterIdentity !== undefined) await connection.sendReceipt(state, null, READ_TIMEOUT_MS);
    } catch (error) {
      ignoreExpected(error);
    } finally {
      await connection.close();
    }
  }

  /** Opens a connection to each group of the map, and closes those to groups that have left or changed. */
  #syncConnections(state: ShardMapState): void {
    const groups = [...groupsOf(state).values()];
    const wanted = new Set(groups.map((group) => JSON.stringify(group)));
    for (const [name, connection] of this.#connections) {
      if (wanted.has(JSON.stringify(connection.group))) continue;
      this.#connections.delete(name);
      const hasLeft = !groups.some((group) => group.name === name);
      if (hasLeft) {
        void this.#release(connection, state);
      } else {
        void connection.close();
      }
    }

    for (const group of groups) {
      if (this.#connections.has(group.name)) continue;
      const connection = this.#options.routes.open(group);
      this.#connections.set(group.name, connection);
      this.#watch(connection);
    }
  }

  /** Starts an update whenever a group's summary changes, and when the group goes down or comes back. */
  #watch(connection: GroupConnection): void {
    const describe = (): string => `${isReachable(connection)} ${summaryOf(connection)}`;
    let last = describe();
    connection.discovery.onChange(() => {
      const current = describe();
      if (current === last) return;
      last = current;
      this.#onChange();
    });
  }

  #onChange(): void {
    this.#isStale = true;
    this.#wake?.();
  }

  /** Waits for `POLL_MS`, or until `#onChange` is called. */
  async #pause(): Promise<void> {
    const { clock } = this.#options;
    const woken = new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    const timer = clock.setTimeout(() => this.#wake?.(), POLL_MS);
    await woken;
    clock.clearTimeout(timer);
  }
}

const isReachable = ({ discovery }: GroupConnection): boolean => discovery.links.some(({ isUsable }) => isUsable);

/** Sleeps by waiting for a condition that never holds. Closing the connection ends such a wait early. */
const sleepUnlessClosed = ({ discovery }: GroupConnection, ms: number): Promise<void> =>
  discovery.until(() => false, ms);

/** Returns a text that changes whenever the map or the group may have to be told something. */
function summaryOf(connection: GroupConnection): string {
  const { home, listed } = connection.discovery;
  const members = listed?.members.map(addressText);
  return JSON.stringify([home.identity, listed?.generation, members, connection.currentServers()]);
}

/**
 * Returns the groups of a configuration with the addresses in `updates`. Two shard groups may not share an address,
 * unless they are different key/value groups there. But a group that is down still lists the machines that it has given
 * up. It loses such an address to the group that now uses it, unless it would be left with none.
 */
function readdressed(groups: readonly ShardGroup[], updates: readonly ShardGroup[]): ShardGroup[] {
  const result = new Map(groups.map((group) => [group.name, group]));
  for (const { name, servers: wanted, group: kvGroupName = DEFAULT_GROUP } of updates) {
    const old = result.get(name);
    if (old === undefined) continue;

    let servers = wanted;
    for (const other of result.values()) {
      if (other === old || (other.group ?? DEFAULT_GROUP) !== kvGroupName) continue;
      const keptByOther = without(other.servers, servers);
      if (keptByOther.length > 0) {
        // The other group gives up the addresses that both have, if there are any.
        result.set(other.name, { ...other, servers: keptByOther });
      } else {
        // The other group would have no address left, so this group does without them.
        servers = without(servers, other.servers);
      }
    }
    if (servers.length > 0) result.set(name, { ...old, servers });
  }
  return [...result.values()];
}

const without = (addresses: readonly string[], removed: readonly string[]): string[] =>
  addresses.filter((address) => !removed.includes(address));
