// Records in the shard map the identity, a random id, of each shard group's cluster. From then on, nodes and clients
// accept only that cluster at the group's addresses, and not another one that has taken over its machines.

import type { CallOptions } from "../../../runtime/index.js";
import type { GroupReport, ShardController, ShardGroup, ShardMapState } from "../../../shards/internal.js";

/** Returns a shard that the map gives to the group with this name, and that the reporting group lacks. */
export function missingShard(
  { placements }: ShardMapState,
  name: string,
  { member, shards }: GroupReport,
): number | undefined {
  return placements.find(({ shard, owner, epoch, to }) =>
    owner?.name === name
      ? !shards.some((each) => each.shard === shard && each.epoch >= epoch)
      : to?.name === name && member === null,
  )?.shard;
}

/**
 * Records the identity of a group that has passed the join check (join-check.ts). Returns false if the map has changed
 * since `state`. If the configuration has the name at other addresses, nothing is recorded yet: the join check runs
 * again once the new addresses are stored.
 */
export async function identifyAdmitted(
  controller: ShardController,
  state: ShardMapState,
  group: ShardGroup,
  limits: CallOptions,
): Promise<boolean> {
  if (state.identities?.get(group.name) === group.clusterIdentity) return true;
  const known = state.config.groups.find(({ name }) => name === group.name);
  if (known !== undefined && !known.servers.some((address) => group.servers.includes(address))) return true;
  return controller.identify(state, group, limits);
}

/**
 * Records the identity of a group that has joined without one, if the cluster with that identity proves to be the
 * group.
 */
export async function identifyJoined(
  controller: ShardController,
  state: ShardMapState,
  group: ShardGroup,
  limits: CallOptions,
): Promise<boolean> {
  const report = await controller.admit(group, { ...limits, dryRun: true });
  if (report.member === null || missingShard(state, group.name, report) !== undefined) return false;
  return controller.identify(state, group, limits);
}
