// The interfaces through which `client.shards` (cluster-shards.ts) reaches a sharded store. Such a store has shard
// groups, and one cluster that holds the shard map. The client is connected to the map's cluster, and ../../connect.ts
// builds a `ShardsAccess` from it. The interface exists because connect.ts imports this folder, which therefore cannot
// import the client's class.

import type { Clock, Runtime } from "../../../runtime/index.js";
import type { ShardGroup } from "../../../shards/internal.js";
import type { NodeStatus } from "../../protocol/status.js";
import type { Admission, AdmitRequest } from "../../protocol/shards.js";
import type { StoreRoutes } from "../../client/store-routes.js";

/** A client of one shard group, as far as lost-group.ts needs it to find out whether the group's nodes still run. */
export interface GroupProbe {
  statusOfAll(timeoutMs: number): Promise<readonly { readonly status: NodeStatus | null }[]>;
  close(): Promise<void>;
}

/** @internal The parts of a client that `ClusterShards` needs. `Client` is the type that `connectTo` returns. */
export interface ShardsAccess<Client> {
  /** The connections to the shard map and to the shard groups. */
  readonly routes: StoreRoutes;
  readonly clock: Clock;
  readonly runtime: Runtime;
  /** The key/value group that holds the map. */
  readonly group: string;
  /** Returns the addresses of the client's cluster. */
  readonly addresses: () => readonly string[];
  /** Asks a node of the map's cluster to check, and unless it is a dry run to prepare, a group that is to join. */
  readonly admit: (request: AdmitRequest, timeoutMs: number) => Promise<Admission>;
  /** Returns a new client of a shard group, with the same credentials, on `clock`. The caller must close it. */
  readonly connectTo: (group: ShardGroup, clock?: Clock) => Client & GroupProbe;
  /** Returns the status of any node of the client's cluster. */
  readonly status: (timeoutMs: number) => Promise<NodeStatus>;
}
