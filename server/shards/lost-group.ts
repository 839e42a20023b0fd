// Checks that a shard group is really down, before `shards.leave` with `abandon` gives up its data (abandon.ts). Both
// the operator's client and a node of the cluster with the shard map try to reach the group, because either may be cut
// off from it.

import { ignoreExpected, KvraftError, pausesOf, withDeadline, type CallOptions } from "../../runtime/index.js";
import { GroupInUseError, ShardMemberAt } from "../../shards/internal.js";
import type { GroupReport, ShardGroup, ShardMapState } from "../../shards/internal.js";
import { DEFAULT_GROUP } from "../config/settings.js";
import { groupViews } from "../monitoring/group-views.js";
import type { NodeStatus } from "../protocol/status.js";
import { UnavailableError } from "../protocol/unavailable.js";
import type { GroupProbe, ShardsAccess } from "./access.js";

/** A group gets this long to reply, which is enough for an election. */
const REPLY_MS = 4000;
const ADMIT_MS = 20_000;
/** The error codes from the map's node that do not show whether it can reach the group. */
const INCONCLUSIVE = ["BUSY", "ABORTED", "CLOSED", "STOPPED", "TIMEOUT"];

export const MAP_IS_LOST =
  "the group with the shard map cannot be abandoned; if it is lost, restore the whole store from a backup, or from one " +
  'stopped node of each cluster with "kvraft backup FILE --from-dir DIR --shard-dirs DIRS"';

/**
 * Checks that a group is lost. Returns the addresses of its nodes that still run, which are at most a minority.
 * @throws GroupInUseError if the group is not lost; NOT_PERMITTED
 */
export async function checkLost(
  access: ShardsAccess<unknown>,
  state: ShardMapState,
  group: ShardGroup,
  call: CallOptions,
): Promise<string[]> {
  const { name, servers } = group;

  // Probe in three ways at once: ask the group's leader for a report, ask each node for its status, and have a node of
  // the map's cluster try the group. `runningClock` keeps a pause of this process from counting as the group's silence.
  // `reports` asks every group of the map that it is given, so give it a map with only this group.
  const alone = { ...state, config: { ...state.config, groups: [group] }, placements: [] };
  const asking = Promise.all([
    access.routes.controller(pausesOf(access.clock).runningClock).reports(alone, { ...call, timeoutMs: REPLY_MS }),
    statusesOf(access.connectTo(group)),
    isReachedByMap(access, group),
  ]);
  const [[sample], statuses, isReached] = await withDeadline(access.runtime.clock, "shards.leave", call, asking);
  const report = sample?.report ?? null;
  const ownedShards = state.placements.filter(({ owner }) => owner?.name === name);
  const runningNodes = statuses.filter((status) => isNodeOf(status, state, group));

  const refuse = (what: string, advice: string): never => {
    throw new GroupInUseError(`group ${name} at ${servers.join(",")} is not lost: ${what}; ${advice}`);
  };
  const leave = `"kvraft shards leave ${name}" without --abandon moves its shards with their data`;
  if (report?.mapOf === state.store.id) refuse("it replies, and holds the shard map", leave);
  if (report !== null && isReportOf(report, state, group)) refuse("it replies", leave);
  // The map's node recognizes the group by its shards, so its success proves nothing about a group that owns none.
  if (report === null && isReached && ownedShards.length > 0) refuse("the nodes of the shard map reach it", leave);
  if (report === null && isMajority(runningNodes, group)) {
    refuse("a majority of its nodes is running", "repair it, or switch all its machines off and repeat the command");
  }

  // If there is a report at this point, it came from another or a wiped cluster at the group's addresses.
  return report === null ? runningNodes.map(({ advertised }) => advertised) : [];
}

async function statusesOf(client: GroupProbe): Promise<NodeStatus[]> {
  try {
    const samples = await client.statusOfAll(REPLY_MS / 2).catch(ignoreExpected);
    return samples?.flatMap(({ status }) => status ?? []) ?? [];
  } finally {
    await client.close();
  }
}

/**
 * Returns whether the cluster that has replied is the group. If the map has the group's identity, the connection has
 * checked that already. Otherwise only its shards tell the group from a wiped cluster.
 */
function isReportOf({ member, shards }: GroupReport, { store, placements }: ShardMapState, group: ShardGroup): boolean {
  if (group.clusterIdentity !== undefined) return true;
  if (member?.[ShardMemberAt.store] !== store.id || member[ShardMemberAt.name] !== group.name) return false;
  const owned = placements.filter(({ owner }) => owner?.name === group.name);
  const isThere = ({ shard, epoch }: (typeof owned)[number]): boolean =>
    shards.some((each) => each.shard === shard && each.epoch >= epoch);
  return owned.length === 0 || owned.some(isThere);
}

function isNodeOf({ clusterIdentity, groups }: NodeStatus, { store }: ShardMapState, group: ShardGroup): boolean {
  if (group.clusterIdentity !== undefined) return clusterIdentity === group.clusterIdentity;
  const { sharding } = groups[group.group ?? DEFAULT_GROUP] ?? {};
  return sharding?.store === store.id && sharding.name === group.name;
}

function isMajority(statuses: readonly NodeStatus[], { group = DEFAULT_GROUP }: ShardGroup): boolean {
  const samples = statuses.map((status) => ({ id: status.id, address: status.address, status, error: null }));
  const view = groupViews(samples).find(({ name }) => name === group);
  const voters = view?.members.filter(({ isVoter }) => isVoter) ?? [];
  return 2 * voters.filter(({ id }) => statuses.some((status) => status.id === id)).length > voters.length;
}

/**
 * Has a node of the map's cluster run the join check as a dry run. That passes only if the group has its shards. The
 * node also checks that the caller is an operator.
 */
async function isReachedByMap({ admit, group: mapGroup }: ShardsAccess<unknown>, group: ShardGroup): Promise<boolean> {
  try {
    await admit([mapGroup, group, /* dryRun */ true], ADMIT_MS);
    return true;
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
    if (error.code === "NOT_PERMITTED") {
      throw new KvraftError(error.code, `only operators may abandon a group: ${error.message}`);
    }
    if (error instanceof UnavailableError || INCONCLUSIVE.includes(error.code)) throw error;
    return false;
  }
}
