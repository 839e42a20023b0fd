// Keeps all groups of a cluster to one cluster version, the number that says which kinds of entry nodes may write.
//
// Each log needs its own version entry, because replicas must switch at the same index. The first such entry is the
// cluster's decision, and the other groups adopt it. A group polls only its own members (service/server/upgrader.ts),
// but the groups change their members one by one. So two rules protect an old node that is being removed:
//
// - No group chooses a version while another has a member that it has not polled. A group that has stopped or is being
//   dropped does not count, because it may never remove that member.
// - A group adopts a version only if every group that has reached it has all its members. So a stopped group that is
//   started again first removes the old node, whose vote it may need for that. Only a group's first version needs
//   less: the support of a majority.

import type { Member, MemberList } from "../../consensus/index.js";
import type { ClusterView } from "../../service/internal.js";
import type { Group } from "./group/group.js";
import { committedViews } from "../health/group-views.js";
import { majorityOf } from "../health/health.js";
import { namesExactly } from "../protocol/standing.js";
import { allGroups, type Sample } from "../protocol/status.js";

/**
 * Returns what each group needs to know of the other groups. `statuses` asks every node for its status. It returns
 * undefined until this node listens.
 */
export function clusterViewOf(
  groups: ReadonlyMap<string, Group>,
  statuses: () => Promise<readonly Sample[]> | undefined,
): ClusterView {
  // A group that began empty may since have received an old cluster's log.
  const isUnused = ({ service, wasEmpty }: Group): boolean =>
    wasEmpty && (service.lastApplied === 0 || service.state.isServing);
  return {
    // A cluster is new only if all its logs are empty: an old one may have a group that is unused, or that was just
    // added.
    isNew: () => groups.size > 0 && [...groups.values()].every(isUnused),
    reachedVersion: () => highestVersionOf([...groups.values()]),
    versionReachedWith: ({ members }) => versionReachedWith([...groups.values()], members),
    hasUnpolledMembers: async (polled) => {
      // Until the members first change, all groups have the same ones.
      if ([...groups.values()].every(({ raft }) => raft.members().latest.generation === 0)) return false;

      // The peers are asked, because a group may be missing or stopped on this node alone.
      const samples = await statuses();
      return samples === undefined || hasUnpolledMembers(samples, polled);
    },
  };
}

function highestVersionOf(groups: readonly Group[]): number {
  return Math.max(1, ...groups.map(({ service }) => service.versions.cluster));
}

/**
 * Returns the groups' highest version if these members are known to support it, and otherwise version 1. One group with
 * all of the members is no proof: an added group may have taken its first version from a group that lacks one of them.
 */
function versionReachedWith(groups: readonly Group[], members: readonly Member[]): number {
  const highest = highestVersionOf(groups);
  const atHighest = groups.filter(({ service }) => service.versions.cluster === highest);
  return atHighest.every(({ raft }) => hasAll(raft.members().latest, members)) ? highest : 1;
}

/**
 * Whether `list` has all these members. An unknown incarnation matches no known one, because a new node may have
 * replaced an old one under its id.
 */
function hasAll(list: MemberList, members: readonly Member[]): boolean {
  return members.every((member) => namesExactly(list, member));
}

/** Whether a running group has a member that `polled` lacks. */
function hasUnpolledMembers(samples: readonly Sample[], polled: MemberList): boolean {
  const running = committedViews(samples).filter(({ name }) => isRunByMajority(name, samples, polled));
  const members = running.flatMap((view) => [...view.members, ...(view.status.membersInEffect?.members ?? [])]);
  return !hasAll(polled, members);
}

/** Whether a majority of these members' voters runs the group. A node that sends no status is assumed to run it. */
function isRunByMajority(group: string, samples: readonly Sample[], { members }: MemberList): boolean {
  const voters = members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
  const running = voters.filter((id) => {
    const status = samples.find((sample) => sample.id === id)?.status ?? null;
    return status === null || allGroups(status)[group]?.failure === null;
  });
  return running.length >= majorityOf(voters);
}
