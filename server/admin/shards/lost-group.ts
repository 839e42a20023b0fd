// Checks that a shard group is really down, before `shards.leave` with `abandon` gives up its data (abandon.ts). Both
// the operator's client and a node of the cluster with the shard map try to reach the group, because either may be cut
// off from it.

import { ignoreExpected, KvraftError, pausesOf, withDeadline, type CallOptions } from "../../../runtime/index.js";
import { GroupInUseError, ShardMemberAt } from "../../../shards/internal.js";
import type { GroupReport, ShardGroup, ShardMapState } from "../../../shards/internal.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import { groupViews } from "../../health/group-views.js";
import type { NodeStatus } from "../../protocol/status.js";
import { UnavailableError } from "../../protocol/unavailable.js";
import type { GroupProbe, ShardsAccess } from "./access.js";
import { sampleGroups } from "./reports.js";

/** A group gets this long to reply, which is enough for an election. */
const REPLY_MS = 4000;
const ADMIT_MS = 20_000;
/** The error codes from the map's node that do not show whether it can reach the group. */
const INCONCLUSIVE = ["BUSY", "ABORTED", "CLOSED", "STOPPED", "TIMEOUT"];

/** The advice of cluster-shards.ts if the lost group may be the one that holds the shard map. */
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
  const controller = access.routes.controller(pausesOf(access.clock).runningClock);
  const probes = Promise.all([
    sampleGroups(controller, state, [group], { ...call, timeoutMs: REPLY_MS }),
    statusesOf(access.connectTo(group)),
    isReachedByMap(access, group),
  ]);
  const [samples, statuses, isReached] = await withDeadline(access.runtime.clock, "shards.leave", call, probes);
  const report = samples[0]?.report ?? null;

  const refuse = (what: string, advice: string): never => {
    throw new GroupInUseError(`group ${name} at ${servers.join(",")} is not lost: ${what}; ${advice}`);
  };
  const leaveAdvice = `"kvraft shards leave ${name}" without --abandon moves its shards with their data`;
  if (report !== null) {
    if (report.mapOf === state.store.id) refuse("it replies, and holds the shard map", leaveAdvice);
    if (isReportOf(report, state, group)) refuse("it replies", leaveAdvice);
    // The report came from another or a wiped cluster at the group's addresses.
    return [];
  }

  // The map's node recognizes the group by its shards, so its success proves nothing about a group that owns none.
  const ownsShards = state.placements.some(({ owner }) => owner?.name === name);
  if (isReached && ownsShards) refuse("the nodes of the shard map reach it", leaveAdvice);

  const runningNodes = statuses.filter((status) => isNodeOf(status, state, group));
  if (isMajority(runningNodes, group)) {
    refuse("a majority of its nodes is running", "repair it, or switch all its machines off and repeat the command");
  }
  return runningNodes.map(({ advertised }) => advertised);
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

  // `member` is a tuple that says in which store the cluster is enrolled, and under which name.
  const isEnrolledAsGroup = member?.[ShardMemberAt.store] === store.id && member[ShardMemberAt.name] === group.name;
  if (!isEnrolledAsGroup) return false;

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

/** Whether these nodes are a majority of the group's voters, as their own statuses list them. */
function isMajority(statuses: readonly NodeStatus[], { group = DEFAULT_GROUP }: ShardGroup): boolean {
  const samples = statuses.map((status) => ({ id: status.id, address: status.address, status, error: null }));
  const view = groupViews(samples).find(({ name }) => name === group);
  const voters = view?.members.filter(({ isVoter }) => isVoter) ?? [];
  const runningVoters = voters.filter(({ id }) => statuses.some((status) => status.id === id));
  return 2 * runningVoters.length > voters.length;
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
    // An UnavailableError means that the map's node has not answered this client. If that node cannot reach the group,
    // its reply arrives as a RequestRefusedError.
    if (error instanceof UnavailableError || INCONCLUSIVE.includes(error.code)) throw error;
    return false;
  }
}
