// Resolves conflicts of addresses when a cluster joins a sharded store (`shards.join`). No two groups of the store's
// configuration may share an address. But a group still lists a machine that it has given up until the map has learned
// its new members, which never happens while the group is down. Another group may be using that machine by then.

import { groupsOf, type ShardConfig, type ShardGroup, type ShardMapState } from "../../../shards/internal.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import type { Admission } from "../../protocol/shards.js";

/** Whether `other` lists one of the addresses of `group`, for the same key/value group. */
function overlaps(other: ShardGroup, { name, servers, group = DEFAULT_GROUP }: ShardGroup): boolean {
  const isRival = other.name !== name && (other.group ?? DEFAULT_GROUP) === group;
  return isRival && other.servers.some((address) => servers.includes(address));
}

export function sharesAddress({ groups }: ShardConfig, group: ShardGroup): boolean {
  return groups.some((other) => overlaps(other, group));
}

/**
 * Returns the newest configuration without the addresses that a joining group has taken over. A group loses an address
 * only if its identity or cluster id differs from that of the cluster which has answered there, as `met` describes it.
 *
 * A group must keep an address, so it loses its last one only in exchange for one that the joining group gives up.
 * Otherwise two groups that have swapped addresses would block each other's join. If the group is not at that address,
 * it counts as down, as it did before.
 */
export function withoutTakenOver(state: ShardMapState, joining: ShardGroup, met: Admission | null): ShardConfig {
  if (met === null) return state.config;
  const identified = groupsOf(state);
  const before = state.config.groups.find(({ name, group }) => name === joining.name && group === joining.group);
  const vacated = before?.servers.filter((address) => !joining.servers.includes(address)) ?? [];
  const groups = state.config.groups.map((other) => {
    const identities = [identified.get(other.name)?.clusterIdentity, met.clusterIdentity];
    const isOtherCluster = identities.includes(undefined)
      ? other.clusterId !== joining.clusterId
      : new Set(identities).size > 1;
    if (!isOtherCluster || !overlaps(other, joining)) return other;
    const kept = other.servers.filter((address) => !joining.servers.includes(address));
    const servers = kept.length > 0 ? kept : vacated.splice(0, 1);
    return servers.length > 0 ? { ...other, servers } : other;
  });
  return { ...state.config, groups };
}
