// Derives the state of the members, and the progress of a change, from the statuses of the nodes.

import type { DesiredMembers } from "../../consensus/index.js";
import { USERS_GROUP } from "../config/settings.js";
import { majorityOf, reaches, type Health } from "./health.js";
import { allGroups, type Sample } from "../protocol/status.js";
import { changeOf, committedViews, currentDesiredOf, groupViews, memberOf, type GroupView } from "./group-views.js";
import { loneFounderWarnings } from "./lone-founders.js";
import { nodesStoppedIn, stoppedMachinesOf, withoutGroups } from "./stopped-machines.js";

/** One node of a cluster, as `members.list` reports it. */
export interface MemberStatus {
  readonly id: number;
  readonly address: string;
  /** A node counts as a voter while it votes in any group. */
  readonly role: "voter" | "learner";
  /** The groups that the node leads, except for the internal system group. */
  readonly leads: readonly string[];
  /** Why the node takes no part at all, for example because it is down, or null. A node that only lags has none. */
  readonly problem: string | null;
  /**
   * The stricter check: why the node is not ready, as its `/readyz` says, or why it does not answer. A voter counts
   * towards `failuresTolerated` only if this is empty.
   */
  readonly notReady?: readonly string[];
  /** If the node is a voter: the other voters that answer, but that it has no connection to. */
  readonly unreached?: readonly number[];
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
  /** Whether every group has a working voter that is connected to enough other working voters to form a majority. */
  readonly hasMajority: boolean;
  /**
   * @internal The groups that lack a majority. It is present only if stopped state machines are the sole reason why
   * `hasMajority` is false.
   */
  readonly stoppedGroups?: readonly string[];
  /** @internal Present while the cluster is split by a restore. The other fields then describe only one side. */
  readonly isSplit?: true;
  /** Present while the cluster cannot begin, because the nodes with these ids have not answered the others. */
  readonly awaitedFounders?: readonly number[];
  /** @internal Present while every node waits to be added, so that none begins the cluster. */
  readonly areAllJoining?: true;
  /** Whether every group has a leader. */
  readonly hasLeader?: boolean;
  /**
   * How many more voters may fail, whichever they are. A voter counts if it has caught up in every group, can write to
   * its disk, and reaches enough others to elect a leader. It is 0 while a group has no leader.
   */
  readonly failuresTolerated: number;
  /** The settings of members that put the cluster at risk, each with its cure. */
  readonly warnings?: readonly string[];
}

/** How far a change of members has come. */
export interface MemberProgress {
  /** An estimate from 0 to 1. It is 1 only when all groups have finished the change. */
  readonly fraction: number;
  /** The condition that the change waits for, such as "node 4 is catching up: 1200 entries behind". */
  readonly message: string;
}

const NOT_REACHED = "it has not been reached yet";

/** Describes each member, and says whether the groups have their majorities and leaders. */
export function overviewOf({ samples, nodes, leaderless, failuresTolerated }: Health): MemberOverview {
  const views = groupViews(samples);
  const desired = currentDesiredOf(samples);

  // Describe each node that is a desired member, or a member of some group.
  const listed = [...(desired?.members ?? []), ...views.flatMap(({ members }) => members)];
  const members = [...new Set(listed.map(({ id }) => id))]
    .sort((a, b) => a - b)
    .map((id): MemberStatus => {
      const sample = samples.find((each) => each.id === id);
      const health = nodes.find((each) => each.id === id);
      // This has the node's entry in each group's member list, or undefined if the group lacks the node.
      const entries = views.map((view) => memberOf(view, id));
      const lags = views.map((view) => lagOf(view, id, sample));
      return {
        id,
        address: listed.find((each) => each.id === id && each.address !== "")?.address ?? sample?.address ?? "",
        role: entries.some((member) => member?.isVoter) ? "voter" : "learner",
        leads: groupsLedBy(sample),
        problem: problemOf(sample),
        notReady: health?.problems ?? [NOT_REACHED],
        unreached: health?.unreached ?? [],
        lag: lags.includes(null) ? null : (lags as number[]).reduce((sum, lag) => sum + lag, 0),
        change: desired === null ? null : firstChangeOf(id, views, desired),
      };
    });

  // A group has a majority if some working voter, together with the working voters that it reaches, makes one. A node
  // counts as working even if one of its state machines has stopped.
  const working = samples.filter((sample) => problemOf(sample) === null);
  const hasMajority = (view: GroupView, excludedIds: readonly number[] = []): boolean => {
    const voterIds = view.members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
    const voters = working.filter(({ id }) => voterIds.includes(id) && !excludedIds.includes(id));
    return voters.some((voter) => 1 + voters.filter(({ id }) => reaches(voter, id)).length >= majorityOf(voterIds));
  };

  // A node does not count in a group whose state machine has stopped there. If counting such nodes would restore every
  // majority, the stopped state machines are the only cause.
  const withoutMajority = views.filter((view) => !hasMajority(view, nodesStoppedIn(view.name, samples)));
  const isDueToStateMachines = withoutMajority.length > 0 && withoutMajority.every((view) => hasMajority(view));

  const awaitedFounders = awaitedFoundersOf(samples);

  return {
    generation: desired?.generation ?? Math.max(0, ...views.map(({ generation }) => generation)),
    members,
    isChanging: members.some(({ change }) => change !== null),
    hasMajority: views.length > 0 && withoutMajority.length === 0,
    ...(isDueToStateMachines && { stoppedGroups: withoutMajority.map(({ name }) => name) }),
    ...(samples.some(({ status }) => status?.split !== undefined) && { isSplit: true }),
    ...(awaitedFounders.length > 0 && { awaitedFounders }),
    ...(areAllJoining(samples) && { areAllJoining: true }),
    hasLeader: views.length > 0 && leaderless.length === 0,
    failuresTolerated,
    warnings: loneFounderWarnings(samples),
  };
}

/** Returns the founders that some empty node waits for. It is empty if any node shows that the cluster has begun. */
function awaitedFoundersOf(samples: readonly Sample[]): number[] {
  if (samples.some(({ status }) => status?.isAdmitted)) return [];
  return [...new Set(samples.flatMap(({ status }) => status?.awaitedFounders ?? []))].sort((a, b) => a - b);
}

/** Whether all nodes have answered, including each one's peers, and all are empty and wait to be added. */
function areAllJoining(samples: readonly Sample[]): boolean {
  const isJoining = ({ status }: Sample): boolean =>
    (status?.memberState === "waiting" || status?.memberState === "rejoining") &&
    !status.isDamaged &&
    status.peers.every((peer) => samples.some(({ id }) => id === peer.id));
  return samples.length > 0 && samples.every(isJoining);
}

/** Returns the groups that a node leads, without the system group, whose name is `USERS_GROUP`. */
function groupsLedBy(sample: Sample | undefined): string[] {
  const groups = Object.entries(sample?.status?.groups ?? {});
  const led = groups.filter(([, { role, failure }]) => role === "leader" && failure === null);
  return led.map(([name]) => name).filter((name) => name !== USERS_GROUP);
}

/** Returns the change of node `id` in the first group that has one to make, or null. */
function firstChangeOf(id: number, views: readonly GroupView[], desired: DesiredMembers): MemberStatus["change"] {
  for (const view of views) {
    const change = changeOf(memberOf(view, id), memberOf(desired, id));
    if (change !== null) return change;
  }
  return null;
}

/**
 * Returns the progress of a change that concerns the nodes `ids`, and leads to the members `target`. The change has one
 * step for each of these nodes in each group, and the result is the average of the steps.
 */
export function progressOf(samples: readonly Sample[], target: DesiredMembers, ids: readonly number[]): MemberProgress {
  const steps = committedViews(samples).flatMap((view) => ids.map((id) => stepOf(view, id, target, samples)));
  if (steps.length === 0) return { fraction: 0, message: "no node answers" };

  const unfinished = steps.filter(({ fraction }) => fraction < 1);
  const [first] = unfinished;
  if (first === undefined) return { fraction: 1, message: "done" };

  const fraction = steps.reduce((sum, step) => sum + step.fraction, 0) / steps.length;
  // An unfinished step is above 0 only while a learner catches up. Prefer its message, which says how much is left.
  return { fraction, message: (unfinished.find((step) => step.fraction > 0) ?? first).message };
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
  // The progress is 0.1 while the learner lacks all entries, and 0.9 once it lacks none. The rest is the promotion.
  return { fraction: 0.9 - (0.8 * lag) / Math.max(commitIndex, 1), message: `node ${id} ${state}` };
}

/** Returns how many committed entries node `id` lacks, by the leader's record or by its own, whichever is newer. */
function lagOf({ name, status }: GroupView, id: number, sample: Sample | undefined): number | null {
  const stored = status.followers.find((follower) => follower.id === id)?.matchIndex;
  const own = allGroups(sample?.status ?? null)[name]?.commitIndex;
  return stored === undefined && own === undefined
    ? null
    : Math.max(0, status.commitIndex - Math.max(stored ?? 0, own ?? 0));
}

function problemOf(sample: Sample | undefined): string | null {
  if (sample === undefined) return NOT_REACHED;
  if (sample.status === null) return sample.error;
  // A node that was added reports `isAdmitted` only once it has caught up and has its role in every group. But it takes
  // part as soon as it follows a leader.
  const isFollowing = Object.values(sample.status.groups).some(({ leader }) => leader !== null);
  if (!sample.status.isAdmitted && !isFollowing) return "it waits to be admitted";
  // A node whose custom state machine has stopped still takes part in its other groups.
  const groups = Object.values(allGroups(withoutGroups(sample.status, stoppedMachinesOf(sample.status))));
  const isFull = groups.some(({ disk }) => disk?.health === "full");
  return groups.find(({ failure }) => failure !== null)?.failure ?? (isFull ? "its disk is full" : null);
}
