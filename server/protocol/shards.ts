// The messages of the join check: before a cluster joins a sharded store as a shard group, a node of the cluster with
// the shard map checks and prepares it (../node/shards/join-check.ts).

import type { ShardGroup } from "../../shards/internal.js";

/** The arguments of the admin RPC `AdmitGroup`. `mapGroup` is the key/value group that holds the shard map. */
export type AdmitRequest = readonly [mapGroup: string, group: ShardGroup, dryRun: boolean];

export interface Admission {
  /** The group as the map should name it. It may have the addresses of further members. */
  readonly group: ShardGroup;
  /**
   * Whether the group's cluster already had the store's users. The caller repeats the request until it has, because
   * copying may take several requests, and a user may change while it is being copied.
   */
  readonly isComplete: boolean;
  /** In a dry run, the identity of the cluster that has answered, if it has one. */
  readonly clusterIdentity?: string;
}

/** Names a group and its addresses, for an error message. */
export const placeOf = ({ name, servers }: ShardGroup): string => `group ${name} at ${servers.join(",")}`;
