// Derives each group's members, and the change that each member has yet to make, from the statuses of the nodes.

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
 * Returns each group with the members of which it needs a majority. Those are the committed members, if a leader has
 * told a node which they are. Otherwise they are the members that an election would use, because a restarted Raft node
 * knows of no commit beyond its snapshot.
 */
export function groupViews(samples: readonly Sample[]): GroupView[] {
  const views = furthestViews(samples).map((view) => {
    const replicas = samples.flatMap(({ status }) => allGroups(status)[view.name] ?? []);
    if (replicas.some(({ leader, isCaughtUp }) => leader !== null && isCaughtUp !== false)) return view;

    const isPaxos = samples.some(({ status }) => status?.engine === "paxos");
    const list = electionMembersOf(replicas, isPaxos);
    // A node of an older release reports only its committed members, and they may be the newer ones.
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
  const lists = replicas.toSorted(aheadFirst).flatMap(({ membersInEffect }) => membersInEffect ?? []);
  return lists.find(hasMembers);
}

/** Returns each group with the newest members that some node knows to be committed. */
export function committedViews(samples: readonly Sample[]): GroupView[] {
  return furthestViews(samples).filter(hasMembers);
}

function hasMembers({ members }: MemberList): boolean {
  return members.length > 0;
}

/**
 * Like `committedViews`, but includes the groups of which no node knows committed members. A node that was added knows
 * none after a restart, unless it has a snapshot.
 */
function furthestViews(samples: readonly Sample[]): GroupView[] {
  const views = new Map<string, GroupView>();
  // Older releases report no members. All their nodes vote.
  const listed = new Set([...samples, ...samples.flatMap(({ status }) => status?.peers ?? [])].map(({ id }) => id));
  const founders = [...listed].map((id) => ({ id, incarnation: "", address: "", isVoter: true }));
  // Among nodes with the same commit index, prefer a leader that has committed an entry of its term (`isSettled`).
  const rank = ({ commitIndex, isSettled }: GroupStatus): number => commitIndex + (isSettled ? 0.5 : 0);
  for (const [name, status] of samples.flatMap((sample) => Object.entries(allGroups(sample.status)))) {
    const best = views.get(name);
    const { generation = 0, members = founders } = status.members ?? {};
    // After a restart, a node does not know its commit index yet, but it knows a generation.
    const lead = best === undefined ? 1 : generation - best.generation || rank(status) - rank(best.status);
    const view = { name, status, generation, members };
    if (best === undefined || !hasMembers(best) || (lead > 0 && hasMembers(view))) views.set(name, view);
  }
  return [...views.values()];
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
  const committed = replicas.flatMap(({ members }) => members ?? []);
  const present = [...groupViews(samples), currentDesiredOf(samples) ?? { members: [] }];
  const isFormer = (id: number): boolean =>
    committed.some((list) => memberOf(list, id)) && !present.some((list) => memberOf(list, id));
  return samples.filter(({ id, status }) => status !== null || !isFormer(id));
}

/** Returns the change that turns a group's `member` into `wanted`, or null if none is needed. */
export function changeOf(
  member: Member | undefined,
  wanted: DesiredMembers["members"][number] | undefined,
): "adding" | "promoting" | "replacing" | "moving" | "removing" | null {
  if (wanted === undefined) return member === undefined ? null : "removing";
  if (member === undefined) return "adding";
  // An incarnation is the id of a node's data directory. It is "" if unknown, and then shows no replacement.
  const isUnknown = wanted.incarnation === "" || (member.incarnation === "" && wanted.hasJoined !== true);
  if (!isUnknown && member.incarnation !== wanted.incarnation) return "replacing";
  if (member.isVoter !== wanted.isVoter) return wanted.isVoter ? "promoting" : "replacing";
  return member.address === "" || member.address === wanted.address ? null : "moving";
}

export function memberOf<M extends Member>({ members }: { members: readonly M[] }, id: number): M | undefined {
  return members.find((member) => member.id === id);
}
