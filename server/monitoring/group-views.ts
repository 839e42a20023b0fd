// Derives each group's members, and the change that each member has yet to make, from the statuses of the nodes.

import type { DesiredMembers, Member } from "../../consensus/index.js";
import { allGroups, type GroupStatus, type Sample } from "../protocol/status.js";

/** A group, as the node that has committed most of it sees it. */
export interface GroupView {
  readonly name: string;
  readonly status: GroupStatus;
  readonly generation: number;
  readonly members: readonly Member[];
}

export function groupViews(samples: readonly Sample[]): GroupView[] {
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
    if (lead > 0 && members.length > 0) views.set(name, { name, status, generation, members });
  }
  return [...views.values()];
}

/** Returns the newest desired members that any node has applied. */
export function desiredOf(samples: readonly Sample[]): DesiredMembers | null {
  return samples.flatMap(({ status }) => status?.desired ?? []).sort((a, b) => b.generation - a.generation)[0] ?? null;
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
