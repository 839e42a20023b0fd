import type { Service } from "../../../labrpc/internal.js";
import type { ShardOf } from "../../../shards/internal.js";
import type { VersionedClerk } from "../contract-2025.js";
import type { KVServer, KVServerOptions } from "../contract.js";
import type { ShardClientOptions, ShardCtrler, ShardGroupOptions } from "./contract.js";
import type { StepLog } from "./steps.js";

/** The options that the suites pass to a client in addition to the labs' own. Only the shipped solution uses them. */
export interface ClientExtras {
  /** Aborted when the test kills the client. */
  readonly signal: AbortSignal;
  readonly history: StepLog;
}

/** The implementations of the labs 5A to 5C, under the names that a student's shardkv.ts exports. Servers also get `Extras`. */
export interface ShardSolutions<Extras> {
  startShardGroup(options: ShardGroupOptions & Extras & { readonly shardOf?: ShardOf }): KVServer;
  makeShardCtrler(options: ShardClientOptions & ClientExtras): ShardCtrler;
  makeShardKVClerk(controller: ShardCtrler, options: ShardClientOptions & ClientExtras): VersionedClerk;
  /** Starts the configuration store. If this function is missing, as in a student's solution, the tests use `startKVSrv`. */
  startConfigStore?(options: KVServerOptions & Extras): { readonly service: Service; kill(): void };
}
