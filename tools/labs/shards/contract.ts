// The interfaces that the lab tester expects in the shard labs of 2025 (5A, 5B, 5C), and the given functions on
// configurations.

import type { ClientEnd } from "../../../labrpc/internal.js";
import type { Runtime } from "../../../runtime/index.js";
import { shardOf, type ShardConfig, type ShardGroup } from "../../../shards/internal.js";
import type { KVServerOptions } from "../contract.js";

/** The number of shards in the labs 5A to 5C. */
export const SHARD_COUNT = 12;

/** The name of the group that owns every shard in the first configuration. All other groups start without shards. */
export const FIRST_GROUP = "1";

/** Returns the shard of a key, from 0 to `SHARD_COUNT - 1`. */
export function shardOfKey(key: string): number {
  return shardOf(key, SHARD_COUNT);
}

/** Returns the group that owns `shard` in `config`, or undefined if the configuration has no groups. */
export function ownerOf(config: ShardConfig, shard: number): ShardGroup | undefined {
  return config.groups.find(({ name }) => name === config.shards[shard]);
}

/** The options that the lab's tests pass to `startShardGroup`, which starts one server of a group. */
export interface ShardGroupOptions extends KVServerOptions {
  /** The name of this server's group. */
  readonly group: string;
}

/** The options that the lab's tests pass to `makeShardCtrler` and `makeShardKVClerk`. */
export interface ShardClientOptions {
  /** The RPC endpoint of the single versioned store that holds the configurations. */
  readonly configStore: ClientEnd;
  /** Returns the RPC endpoints of a group's servers. */
  readonly endsOf: (group: ShardGroup) => readonly ClientEnd[];
  readonly runtime: Runtime;
}

/**
 * A shard controller, as `makeShardCtrler` returns it. It is a library that keeps its state in the configuration store.
 */
export interface ShardCtrler {
  /** Stores the first configuration. The tests call it once, before any other method of any controller. */
  initConfig(config: ShardConfig): Promise<void>;
  /** Returns the current configuration: the newest one whose shards have all arrived at their owners. */
  query(): Promise<ShardConfig>;
  /**
   * Moves the shards to their owners in `config`, and then makes it the current configuration. Resolves when that is
   * done, or when another controller's configuration has taken the same number.
   */
  changeConfigTo(config: ShardConfig): Promise<void>;
  /** Finishes the change that an earlier controller left unfinished, if there is one. */
  initController(): Promise<void>;
}
