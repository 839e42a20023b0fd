// Derives each group's members, and the change that each member has yet to make, from the statuses of the nodes.
//
// An operator's change of members sets the cluster's desired members. Each group then takes its own steps towards them.
// A member list's generation counts those changes. A member's incarnation is the random id of its data directory, or ""
// if that is unknown, as it is for the members with which the cluster began.

import type { DesiredMembers, Member, MemberList } from "../../consensus/index.js";
import { allGroups, type GroupStatus, type Sample } from "../protocol/status.js";

/** A group's members, and its status on the node that has committed most of it. */
export interface GroupView {
  readonly name: string;
  readonly status: GroupStatus;
  readonly generation: number;
  readonly members: readonly Member[];
}

/**
 * Returns each group with the members of which it needs a majority:
 * - If some replica knows a leader and has caught up with it, these are the committed members.
 * - Otherwise they are the members that an election would use. The committed members may be outdated then, because a
 *   restarted Raft node knows of no commit beyond its snapshot.
 */
export function groupViews(samples: readonly Sample[]): GroupView[] {
  const views = viewsOfAllGroups(samples).map((view) => {
    const replicas = samples.flatMap(({ status }) => allGroups(status)[view.name] ?? []);
    if (replicas.some(({ leader, isCaughtUp }) => leader !== null && isCaughtUp)) return view;

    const isPaxos = samples.some(({ status }) => status?.engine === "paxos");
    const list = electionMembersOf(replicas, isPaxos);
    // Another replica may know newer members to be committed.
    return list === undefined || list.generation < view.generation ? view : { ...view, ...list };
  });
  return views.filter(hasMembers);
}

/**
 * Returns the members in effect on the replica that is furthest ahead. With Raft, that replica has the most up-to-date
 * log. With Paxos, it knows the most chosen values.
 */
function electionMembersOf(replicas: readonly GroupStatus[], isPaxos: boolean): MemberList | undefined {
  const aheadFirst = (a: GroupStatus, b: GroupStatus): number =>
    isPaxos ? b.commitIndex - a.commitIndex : b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex;
  const lists = replicas.toSorted(aheadFirst).map(({ membersInEffect }) => membersInEffect);
  return lists.find(hasMembers);
}

/** Returns each group with the newest members that some node knows to be committed. */
export function committedViews(samples: readonly Sample[]): GroupView[] {
  return viewsOfAllGroups(samples).filter(hasMembers);
}

function hasMembers({ members }: MemberList): boolean {
  return members.length > 0;
}

/**
 * Like `committedViews`, but includes the groups of which no node knows committed members. A node that was added knows
 * none after a restart, unless it has a snapshot.
 */
function viewsOfAllGroups(samples: readonly Sample[]): GroupView[] {
  const views = new Map<string, GroupView>();
  for (const [name, status] of samples.flatMap((sample) => Object.entries(allGroups(sample.status)))) {
    const best = views.get(name);
    const { generation, members } = status.members;
    const view = { name, status, generation, members };
    // A view without members never replaces a view with members.
    const isBetter = best === undefined || !hasMembers(best) || (hasMembers(view) && isAhead(view, best));
    if (isBetter) views.set(name, view);
  }
  return [...views.values()];
}

/** Whether the replica behind view `a` knows more than the one behind `b`. */
function isAhead(a: GroupView, b: GroupView): boolean {
  // The generation comes first, because a restarted node knows a generation, but not yet its commit index.
  if (a.generation !== b.generation) return a.generation > b.generation;
  if (a.status.commitIndex !== b.status.commitIndex) return a.status.commitIndex > b.status.commitIndex;
  // A tie goes to a leader that has committed an entry of its term.
  return a.status.isSettled && !b.status.isSettled;
}

/** Returns the newest desired members that any node has applied. */
export function desiredOf(samples: readonly Sample[]): DesiredMembers | null {
  return samples.flatMap(({ status }) => status?.desired ?? []).sort((a, b) => b.generation - a.generation)[0] ?? null;
}

/** Like `desiredOf`, but returns null if a group has newer members. A restarted node may not have applied those yet. */
export function currentDesiredOf(samples: readonly Sample[]): DesiredMembers | null {
  const desired = desiredOf(samples);
  const isOutdated = desired !== null && groupViews(samples).some(({ generation }) => generation > desired.generation);
  return isOutdated ? null : desired;
}

/**
 * Leaves out the former members that do not answer. A restarted node goes on calling those until it learns that their
 * removal is committed.
 */
export function withoutFormerMembers(samples: readonly Sample[]): readonly Sample[] {
  const replicas = samples.flatMap(({ status }) => Object.values(allGroups(status)));
  const committedLists = replicas.map(({ members }) => members);
  // A node still belongs to the cluster if a group has it now, or if it is among the desired members.
  const currentLists = [...groupViews(samples), currentDesiredOf(samples) ?? { members: [] }];
  const isFormer = (id: number): boolean =>
    committedLists.some((list) => memberOf(list, id)) && !currentLists.some((list) => memberOf(list, id));
  return samples.filter(({ id, status }) => status !== null || !isFormer(id));
}

/** Returns the change that turns a group's `member` into `wanted`, or null if none is needed. */
export function changeOf(
  member: Member | undefined,
  wanted: DesiredMembers["members"][number] | undefined,
): "adding" | "promoting" | "replacing" | "moving" | "removing" | null {
  if (wanted === undefined) return member === undefined ? null : "removing";
  if (member === undefined) return "adding";

  // Different incarnations mean a replacement, unless one is unknown (""). But a node that was added later
  // (`hasJoined`) cannot be one of the cluster's first members, so it replaces a member whose incarnation is unknown.
  const mayBeSameNode =
    member.incarnation === wanted.incarnation ||
    wanted.incarnation === "" ||
    (member.incarnation === "" && wanted.hasJoined !== true);
  if (!mayBeSameNode) return "replacing";

  // A voter is never demoted. It is removed and added again as a learner, which counts as a replacement.
  if (member.isVoter !== wanted.isVoter) return wanted.isVoter ? "promoting" : "replacing";
  return member.address === "" || member.address === wanted.address ? null : "moving";
}

export function memberOf<M extends Member>({ members }: { members: readonly M[] }, id: number): M | undefined {
  return members.find((member) => member.id === id);
}
