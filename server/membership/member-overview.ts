// Derives the state of the members, and the progress of a change, from the statuses of the nodes.

import type { DesiredMembers, Member } from "../../consensus/index.js";
import { USERS_GROUP } from "../config/settings.js";
import { failuresTolerated, type Readiness, type Voters } from "../monitoring/health.js";
import type { Sample } from "../monitoring/rates.js";
import { allGroups, type GroupStatus } from "../protocol/status.js";

/** One node of a cluster, as `members.list` reports it. */
export interface MemberStatus {
  readonly id: number;
  readonly address: string;
  /** A node counts as a voter while it votes in any group. */
  readonly role: "voter" | "learner";
  /** The groups that the node leads, except for the cluster's own. */
  readonly leads: readonly string[];
  /** Why the node takes no part at the moment, or null if it does. */
  readonly problem: string | null;
  /** The number of committed log entries that the node lacks, in all groups together, or null if that is unknown. */
  readonly lag: number | null;
  /** The unfinished change that concerns this node, or null. */
  readonly change: "adding" | "promoting" | "replacing" | "moving" | "removing" | null;
}

/** The result of `members.list`. */
export interface MemberOverview {
  /** The number of changes that the cluster has accepted. */
  readonly generation: number;
  /** The present and the desired members, sorted by id. */
  readonly members: readonly MemberStatus[];
  readonly isChanging: boolean;
  /** Whether every group has a majority of living voters that one of them reaches. */
  readonly hasMajority: boolean;
  /** Whether every group has a leader. */
  readonly hasLeader?: boolean;
  /** How many more voters may fail, whichever they are. A voter counts if it has caught up in every group, and can write to its disk. */
  readonly failuresTolerated: number;
}

/** How far a change of members has come. */
export interface MemberProgress {
  /** An estimate from 0 to 1. It is 1 only when all groups have finished the change. */
  readonly fraction: number;
  /** The condition that the change waits for, such as "node 4 is catching up: 1200 entries behind". */
  readonly message: string;
}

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

export function votersOf({ name, members }: GroupView, { samples, problemsOf }: Readiness): Voters {
  const ids = members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
  const isReady = (sample: Sample): boolean => name in allGroups(sample.status) && problemsOf(sample).length === 0;
  return { ids, ready: samples.filter((sample) => ids.includes(sample.id) && isReady(sample)) };
}

export function overviewOf(readiness: Readiness): MemberOverview {
  const { samples } = readiness;
  const views = groupViews(samples);
  const desired = desiredOf(samples);
  const all = [...(desired?.members ?? []), ...views.flatMap(({ members }) => members)];
  const members = [...new Set(all.map(({ id }) => id))]
    .sort((a, b) => a - b)
    .map((id): MemberStatus => {
      const sample = samples.find((each) => each.id === id);
      const present = views.map((view) => memberOf(view, id));
      const lags = views.map((view) => lagOf(view, id, sample));
      const led = Object.entries(sample?.status?.groups ?? {}).filter(([, { role }]) => role === "leader");
      return {
        id,
        address: all.find((each) => each.id === id && each.address !== "")?.address ?? sample?.address ?? "",
        role: present.some((member) => member?.isVoter) ? "voter" : "learner",
        leads: led.flatMap(([name]) => (name === USERS_GROUP ? [] : name)),
        problem: problemOf(sample),
        lag: lags.includes(null) ? null : (lags as number[]).reduce((sum, lag) => sum + lag, 0),
        change: present.map((member) => desired && changeOf(member, memberOf(desired, id))).find(Boolean) ?? null,
      };
    });
  const living = samples.filter((sample) => problemOf(sample) === null);
  const hasMajority = (view: GroupView): boolean => {
    const { ids } = votersOf(view, readiness);
    return failuresTolerated({ ids, ready: living.filter(({ id }) => ids.includes(id)) }) >= 0;
  };
  const hasLeader = ({ name }: GroupView): boolean =>
    samples.some(({ status }) => allGroups(status)[name]?.role === "leader");
  const spare = views.length === 0 ? 0 : Math.min(...views.map((view) => failuresTolerated(votersOf(view, readiness))));
  return {
    generation: desired?.generation ?? 0,
    members,
    isChanging: members.some(({ change }) => change !== null),
    hasMajority: views.length > 0 && views.every(hasMajority),
    hasLeader: views.length > 0 && views.every(hasLeader),
    failuresTolerated: Math.max(spare, 0),
  };
}

/** Returns how far all groups are with making the nodes `ids` what `target` wants them to be. */
export function progressOf(samples: readonly Sample[], target: DesiredMembers, ids: readonly number[]): MemberProgress {
  const steps = groupViews(samples).flatMap((view) => ids.map((id) => stepOf(view, id, target, samples)));
  if (steps.length === 0) return { fraction: 0, message: "no node answers" };
  const open = steps.filter(({ fraction }) => fraction < 1);
  const [first] = open;
  if (first === undefined) return { fraction: 1, message: "done" };
  const fraction = steps.reduce((sum, step) => sum + step.fraction, 0) / steps.length;
  return { fraction, message: (open.find((step) => step.fraction > 0) ?? first).message };
}

function stepOf(view: GroupView, id: number, target: DesiredMembers, samples: readonly Sample[]): MemberProgress {
  const change = changeOf(memberOf(view, id), memberOf(target, id));
  if (change === null && view.generation >= target.generation) return { fraction: 1, message: "done" };
  if (view.status.leader === null) return { fraction: 0, message: `group ${view.name} has no leader` };
  if (change !== "promoting") return { fraction: 0, message: `${change ?? "changing"} node ${id}` };
  const sample = samples.find((each) => each.id === id);
  const { commitIndex } = view.status;
  const lag = lagOf(view, id, sample) ?? commitIndex;
  const state = sample?.error ? `does not answer: ${sample.error}` : `is catching up: ${lag} entries behind`;
  return { fraction: 0.9 - (0.8 * lag) / Math.max(commitIndex, 1), message: `node ${id} ${state}` };
}

/** Returns the change that turns a group's `member` into `wanted`, or null if none is needed. */
export function changeOf(
  member: Member | undefined,
  wanted: DesiredMembers["members"][number] | undefined,
): MemberStatus["change"] {
  if (wanted === undefined) return member === undefined ? null : "removing";
  if (member === undefined) return "adding";
  const isUnknown = wanted.incarnation === "" || (member.incarnation === "" && wanted.hasJoined !== true);
  if (!isUnknown && member.incarnation !== wanted.incarnation) return "replacing";
  if (member.isVoter !== wanted.isVoter) return wanted.isVoter ? "promoting" : "replacing";
  return member.address === "" || member.address === wanted.address ? null : "moving";
}

export function memberOf<M extends Member>({ members }: { members: readonly M[] }, id: number): M | undefined {
  return members.find((member) => member.id === id);
}

function lagOf({ name, status }: GroupView, id: number, sample: Sample | undefined): number | null {
  const stored = status.followers.find((follower) => follower.id === id)?.matchIndex;
  const own = allGroups(sample?.status ?? null)[name]?.commitIndex;
  return stored === undefined && own === undefined
    ? null
    : Math.max(0, status.commitIndex - Math.max(stored ?? 0, own ?? 0));
}

function problemOf(sample: Sample | undefined): string | null {
  if (sample === undefined) return "it has not been reached yet";
  if (sample.status === null) return sample.error;
  // A node that was added follows its leaders before it is promoted, and counts as admitted only then.
  const isFollowing = Object.values(sample.status.groups).some(({ leader }) => leader !== null);
  if (!sample.status.isAdmitted && !isFollowing) return "it waits to be admitted";
  const groups = Object.values(allGroups(sample.status));
  const isFull = groups.some(({ disk }) => disk?.health === "full");
  return groups.find(({ failure }) => failure !== null)?.failure ?? (isFull ? "its disk is full" : null);
}
