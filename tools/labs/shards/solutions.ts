// The functions through which the lab tester starts a solution of the sharding labs, whether a student's or kvraft's
// own ("shipped").

import type { ClientEnd, Service } from "../../../labrpc/internal.js";
import type { VersionedClerk } from "../contract-2025.js";
import type { Clerk, ClerkOptions, KVServer, KVServerOptions } from "../contract.js";
import type { ConfigClerk, ShardClerkOptions, ShardServerOptions } from "./contract-2023.js";
import type { ShardClientOptions, ShardCtrler, ShardGroupOptions } from "./contract.js";
import type { StepLog } from "./steps.js";

/** The options that the suites pass to a client in addition to the labs' own. Only the shipped solution uses them. */
export interface ClientExtras {
  /** Aborted when the test kills the client. */
  readonly signal: AbortSignal;
  readonly history: StepLog;
}

/**
 * The implementations of the labs 5A to 5C, under the names that a student's shardkv.ts exports. Servers also get
 * `Extras`.
 */
export interface ShardSolutions<Extras> {
  startShardGroup(options: ShardGroupOptions & Extras): KVServer;
  makeShardCtrler(options: ShardClientOptions & ClientExtras): ShardCtrler;
  makeShardKVClerk(controller: ShardCtrler, options: ShardClientOptions & ClientExtras): VersionedClerk;
  /**
   * Starts the configuration store. If this function is missing, as in a student's solution, the tests use
   * `startKVSrv`.
   */
  startConfigStore?(options: KVServerOptions & Extras): { readonly service: Service; kill(): void };
}

/**
 * A client that moves shards between groups. kvraft's own solution needs one, because its groups do not call each
 * other.
 */
export interface Mover {
  /** Follows the configurations until its client is killed. */
  run(): Promise<void>;
  /** Returns the name of the group that serves a shard now. */
  ownerOf(shard: number): Promise<string | undefined>;
}

/** The implementations of the labs 4A and 4B, under the names that a student's shardsrv.ts exports. */
export interface ShardSolutions2023<Extras> {
  startConfigServer(options: KVServerOptions & Extras): KVServer;
  makeConfigClerk(servers: readonly ClientEnd[], options: ClerkOptions): ConfigClerk;
  startShardServer(options: ShardServerOptions & Extras): KVServer;
  makeShardClerk(options: ShardClerkOptions & ClientExtras): Clerk;
  /** If this function is missing, as in a student's solution, the groups move the shards themselves. */
  makeMover?(options: ShardClerkOptions & ClientExtras): Mover;
}
