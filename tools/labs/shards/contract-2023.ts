// The interfaces that the lab tester expects in the shard labs of 2023: the configuration service (4A), and the sharded
// store that follows it (4B).

import type { ClientEnd } from "../../../labrpc/internal.js";
import type { Runtime } from "../../../runtime/index.js";
import type { ShardConfig, ShardGroup } from "../../../shards/internal.js";
import type { ShardGroupOptions } from "./contract.js";

/** The number of shards in the labs 4A and 4B. */
export const SHARD_COUNT_2023 = 10;

/** Returns the shard of a key in the lab 4B: the key's first byte modulo `SHARD_COUNT_2023`. */
export function shardOfKey2023(key: string): number {
  return (new TextEncoder().encode(key)[0] ?? 0) % SHARD_COUNT_2023;
}

/**
 * A client of the configuration service, as `makeConfigClerk` returns it. Each call retries until a server has
 * answered, and each change adds exactly one configuration. Configuration 0 has no groups, and null as the owner of
 * every shard.
 */
export interface ConfigClerk {
  /**
   * Returns the configuration with this number. Without a number, or with one that is too high, it returns the newest.
   */
  query(number?: number): Promise<ShardConfig>;
  /** Adds groups, and spreads the shards evenly with as few moves as possible. */
  join(groups: readonly ShardGroup[]): Promise<void>;
  /** Removes groups, and spreads their shards evenly over the others. */
  leave(names: readonly string[]): Promise<void>;
  /** Gives one shard to a group, without rebalancing. */
  move(shard: number, name: string): Promise<void>;
}

/** The options that the lab's tests pass to `makeShardClerk`. */
export interface ShardClerkOptions {
  /** The RPC endpoints of the configuration service, for `makeConfigClerk`. */
  readonly configServers: readonly ClientEnd[];
  /** Returns the RPC endpoints of a group's servers. */
  readonly endsOf: (group: ShardGroup) => readonly ClientEnd[];
  readonly runtime: Runtime;
}

/**
 * The options that the lab's tests pass to `startShardServer`. A server is also a client of the service and of other
 * groups.
 */
export interface ShardServerOptions extends ShardGroupOptions, ShardClerkOptions {}
