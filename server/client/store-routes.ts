// The entry to a sharded store, for a client or a node. `StoreRoutes` holds a clerk of the shard map and the
// connections to the shard groups (group-connection.ts). On them it builds the objects of the top-level shards/ module:
// the router for clerks' calls, the controller for the map, and the helpers for abandoning a lost group.

import type { Clerk } from "../../kvraft/internal.js";
import { closeWithin, Internal, pausesOf, withClock, type CallOptions, type Clock } from "../../runtime/index.js";
import { ClosedError, type CallRouter } from "../../service/internal.js";
import {
  Abandoner,
  AbandonKeeper,
  createMap,
  Intents,
  makeMapClerk,
  makeRouter,
  ShardController,
} from "../../shards/internal.js";
import type { GroupEnds, KeeperOptions, ShardGroup, ShardOptions } from "../../shards/internal.js";
import type { LinkOptions } from "./link.js";
import { GroupConnection } from "./group-connection.js";

export interface StoreRoutesOptions extends Pick<ShardOptions, "maxBytes" | "onWaiting"> {
  /** The credentials and settings for the connections to other clusters. */
  readonly link: LinkOptions;
  /** Returns the endpoints of the owner's key/value group. If the store is sharded, that group holds the shard map. */
  readonly servers: () => GroupEnds;
}

/** The time in which the clerk of the map may end its session. */
const MAP_CLOSE_MS = 100;

/** The routes of a client or a node to a shard map and to the groups in it. Nothing is opened before it is needed. */
export class StoreRoutes {
  readonly #options: StoreRoutesOptions;
  readonly #connections = new Set<GroupConnection>();
  readonly #mapRestoreListeners: (() => void)[] = [];
  #mapClerk: Clerk | undefined;
  #isClosed = false;

  constructor(options: StoreRoutesOptions) {
    this.#options = options;
  }

  /** Connects to a group's cluster. The connection is closed with these routes at the latest. @throws ClosedError */
  open(group: ShardGroup): GroupConnection {
    if (this.#isClosed) throw new ClosedError();
    const onClose = (): void => void this.#connections.delete(connection);
    const owner = { onClose, isClosed: () => this.#isClosed };
    const connection: GroupConnection = new GroupConnection(group, this.#options.link, owner);
    this.#connections.add(connection);
    return connection;
  }

  /** `clock` measures the timeouts of the controller's calls. */
  controller(clock?: Clock): ShardController {
    return new ShardController(this.#shardOptions(clock));
  }

  /**
   * Returns the object that gives a lost group's shards to other groups. The caller must close it. Its clock stands
   * still while this process is paused, so that a pause does not count towards its timeouts.
   */
  abandoner(call: CallOptions): Abandoner {
    return new Abandoner(this.#shardOptions(pausesOf(this.#options.link.runtime.clock).runningClock), call);
  }

  /** @internal Returns access to the records in the shard map that hold the flags of each abandon command. */
  abandonIntents(): Intents {
    return new Intents(this.#shardOptions().map);
  }

  /** Returns the background task that stops the stale copies of abandoned shards from serving. */
  abandonKeeper(options: Omit<KeeperOptions, keyof ShardOptions>): AbandonKeeper {
    const endsOf = (group: ShardGroup): GroupEnds => this.open(group).ends(/* hasJoined */ true);
    return new AbandonKeeper({ ...this.#shardOptions(), endsOf, ...options });
  }

  /**
   * Creates a router, which sends each call of a clerk to the group that serves its key. The router calls `onRestored`
   * when a group has been restored from a backup, and so has lost its leases. `isLost(key)` then says whether a key is
   * in that group.
   */
  shardRouter(onRestored: (isLost: (key: string) => boolean) => void): CallRouter {
    return makeRouter({
      ...this.#shardOptions(),
      onRestored,
      endsOf: (group) => this.open(group).ends(/* hasJoined */ true),
    });
  }

  /** Makes the group the holder of a shard map. @throws GroupInUseError, VersionError */
  createMap(name: string, limits: Parameters<typeof createMap>[2]): Promise<void> {
    const { link, servers } = this.#options;
    // The group needs no addresses, because `endsOf` returns this client's own endpoints.
    return createMap({ name, servers: [] }, { runtime: link.runtime, endsOf: servers }, limits);
  }

  /**
   * Handles a restore of the map's cluster. A backup covers the whole store, so all its groups have lost their
   * sessions.
   */
  onRestored(): void {
    for (const listener of this.#mapRestoreListeners) listener();
    for (const connection of this.#connections) connection.onRestored();
  }

  /** Closes all connections. Calls that still use them fail with STOPPED. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const closing = Array.from(this.#connections, (connection) => connection.close());
    if (this.#mapClerk !== undefined) closing.push(closeWithin(this.#mapClerk, MAP_CLOSE_MS));
    await Promise.all(closing);
  }

  /**
   * Returns the options that all objects of shards/ take. `clock` measures that object's timeouts.
   */
  #shardOptions(clock?: Clock): ShardOptions {
    if (this.#isClosed) throw new ClosedError();
    const { link, servers, ...common } = this.#options;
    const commonWithClock = { ...common, runtime: withClock(link.runtime, clock) };

    // All objects share one clerk of the map, so it keeps the owner's clock. It subscribes to restores through the hook
    // on its endpoints.
    const onRestored = (listener: () => void): void => void this.#mapRestoreListeners.push(listener);
    const ends = (): GroupEnds => Object.assign(servers(), { [Internal.onRestored]: onRestored });
    this.#mapClerk ??= makeMapClerk(ends(), { ...common, runtime: link.runtime });

    // These endpoints may lead to a group that is only about to join, so they are not marked as `hasJoined`: a wrong
    // `clusterId` is then the caller's mistake, and fails the call instead of being retried.
    return { ...commonWithClock, map: this.#mapClerk, endsOf: (group) => this.open(group).ends() };
  }
}
