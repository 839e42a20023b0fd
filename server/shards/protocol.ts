import type { ShardGroup } from "../../shards/internal.js";

/** The arguments of the admin RPC `AdmitGroup`. `mapGroup` is the key/value group that holds the shard map. */
export type AdmitRequest = readonly [mapGroup: string, group: ShardGroup, dryRun: boolean];

export interface Admission {
  /** The group as the map should name it. It may have the addresses of further members. */
  readonly group: ShardGroup;
  /** The number of users that the group's cluster still lacks. The caller repeats the request until it is 0. */
  readonly missingUsers: number;
}
