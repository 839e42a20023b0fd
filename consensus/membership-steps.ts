// Plans a membership change as a series of safe single-server steps. `nextStep` is a pure function, which the leader's
// control loop (reconciler.ts) calls until the group has the desired members. For example, to replace the live voter C
// by D: add D as a learner, promote D once it has caught up, and remove C. An incarnation identifies a server's
// storage, and "" means unknown.

import type { FollowerStatus, Member, MemberList } from "./core/index.js";

/** A server that a group should have. */
export interface DesiredMember extends Member {
  /**
   * Set on a server that was added, or that replaced another, after the cluster was bootstrapped. Such a server is
   * never taken for the founder with the same id whose incarnation is unknown: it has none of that founder's votes.
   */
  readonly hasJoined?: boolean;
}

/** The members that a group should have. A higher generation supersedes a lower one. */
export interface DesiredMembers extends MemberList {
  readonly members: readonly DesiredMember[];
}

/** A leader's view of its followers. */
export interface LeaderView {
  readonly leader: number;
  readonly followers: readonly Pick<FollowerStatus, "id" | "active" | "matchIndex" | "slowStoreMs">[];
  /** A committed index at or after the last change of members. */
  readonly lastChangeIndex: number;
  /** The commit index of one election timeout ago. A learner that has stored this much is caught up. */
  readonly caughtUpIndex: number;
  /** Whether a learner that has caught up in this group may get its vote. By default it may. */
  readonly mayPromote?: ((id: number) => boolean) | undefined;
  /** Whether the unwanted voters that are alive may be removed now. By default they may. */
  readonly mayRemove?: (() => boolean) | undefined;
}

export type MemberStep =
  | { readonly type: "done" }
  | { readonly type: "change"; readonly members: MemberList }
  /** The leader is unwanted, and transfers leadership so that its successor can remove it. */
  | { readonly type: "transfer"; readonly to: number }
  /**
   * - stale: the group has seen a newer generation than the desired one.
   * - majority: the present or the next voters have no living majority that stores the last change.
   * - learner: a future voter has not caught up, or `mayPromote` or `mayRemove` holds the step back.
   */
  | { readonly type: "wait"; readonly reason: "stale" | "majority" | "learner" };

/** Whether a group with these committed members has finished the change to `desired`. */
export function hasReached(members: MemberList, desired: DesiredMembers): boolean {
  if (members.generation < desired.generation || members.members.length !== desired.members.length) return false;
  return members.members.every((member) => {
    const wanted = wantedAs(member, desired);
    return wanted?.isVoter === member.isVoter && isEqual(member, updated(member, wanted));
  });
}

/**
 * Returns the next step from a leader's committed `members` towards `desired`. A step changes at most one voter, and
 * leaves a living majority. In order of priority:
 *
 * 1. Remove an unwanted voter that is dead, because it only raises the quorum.
 * 2. Add and remove learners, and record addresses and incarnations.
 * 3. Promote a learner that has caught up.
 * 4. Once all wanted voters vote, remove an unwanted living voter. The leader goes last.
 */
export function nextStep(members: MemberList, desired: DesiredMembers, view: LeaderView): MemberStep {
  if (desired.generation < members.generation) return { type: "wait", reason: "stale" };
  if (hasReached(members, desired)) return { type: "done" };
  const present = members.members;
  if (!hasLivingMajority(present, view)) return { type: "wait", reason: "majority" };
  const change = (next: readonly Member[]): MemberStep => ({
    type: "change",
    members: { generation: desired.generation, members: next },
  });

  const unwanted = present.filter((member) => member.isVoter && wantedAs(member, desired)?.isVoter !== true);
  const dead = unwanted.find(({ id }) => storedBy(id, view) < 0);
  if (dead !== undefined) return change(without(dead, present, desired));

  const next = withLearners(present, desired);
  const isSame = next.length === present.length && next.every((member, i) => isEqual(member, present[i] as Member));
  // A new leader presumes that all followers are alive. If the log is empty (index 0), no follower has had to store
  // anything, so propose even an unchanged list: its entry shows which of them are alive.
  if (!isSame || view.lastChangeIndex === 0) return change(next);

  const future = present.filter((member) => !member.isVoter && wantedAs(member, desired)?.isVoter === true);
  const needed = Math.max(view.caughtUpIndex, view.lastChangeIndex);
  const ready = future.find(({ id }) => storedBy(id, view) >= needed && view.mayPromote?.(id) !== false);
  if (ready !== undefined) return change(present.map((each) => (each === ready ? { ...each, isVoter: true } : each)));
  if (future.length > 0) return { type: "wait", reason: "learner" };

  // Only the generation is left to record.
  if (unwanted.length === 0) return change(present);
  if (view.mayRemove?.() === false) return { type: "wait", reason: "learner" };
  const removable = unwanted.filter((member) => hasLivingMajority(without(member, present, desired), view));
  const follower = removable.find(({ id }) => id !== view.leader);
  if (follower !== undefined) return change(without(follower, present, desired));
  const slowMsOf = ({ id }: Member): number => view.followers.find((each) => each.id === id)?.slowStoreMs ?? 0;
  const [successor] = present
    .filter((member) => member.isVoter && !unwanted.includes(member) && isLiving(member, view))
    .sort((a, b) => slowMsOf(a) - slowMsOf(b) || storedBy(b.id, view) - storedBy(a.id, view));
  if (removable.length > 0 && successor !== undefined) return { type: "transfer", to: successor.id };
  return { type: "wait", reason: "majority" };
}

/** Returns the desired member that is the same server as `member`: it has the same id and the same data. */
function wantedAs({ id, incarnation }: Member, desired: DesiredMembers): DesiredMember | undefined {
  const wanted = desired.members.find((each) => each.id === id);
  if (wanted === undefined || wanted.incarnation === "" || wanted.incarnation === incarnation) return wanted;
  return incarnation === "" && wanted.hasJoined !== true ? wanted : undefined;
}

/** Takes the address and the incarnation from `wanted`, unless they are unknown there. */
function updated(member: Member, { address, incarnation }: Member): Member {
  return { ...member, incarnation: incarnation || member.incarnation, address: address || member.address };
}

function asLearner({ address, id, incarnation }: Member): Member {
  return { id, incarnation, address, isVoter: false };
}

/**
 * Removes a voter. A new incarnation takes its place as a learner. A voter that should be a learner is removed too, and
 * added by a later step, because a demoted server could hold the longest log without being allowed to campaign.
 */
function without(voter: Member, present: readonly Member[], desired: DesiredMembers): readonly Member[] {
  const successor =
    wantedAs(voter, desired) === undefined ? desired.members.find(({ id }) => id === voter.id) : undefined;
  return present.flatMap((member) =>
    member !== voter ? [member] : successor === undefined ? [] : [asLearner(successor)],
  );
}

/** Makes all changes that leave the voters as they are. */
function withLearners(present: readonly Member[], desired: DesiredMembers): readonly Member[] {
  const kept = present.flatMap((member) => {
    const wanted = wantedAs(member, desired);
    if (wanted !== undefined) return [updated(member, wanted)];
    return member.isVoter ? [member] : [];
  });
  const missing = desired.members.filter(({ id }) => !kept.some((member) => member.id === id));
  return [...kept, ...missing.map(asLearner)];
}

function isEqual(a: Member, b: Member): boolean {
  return a.id === b.id && a.incarnation === b.incarnation && a.address === b.address && a.isVoter === b.isVoter;
}

/** Returns the highest index that a server is known to store, or -1 if the server is dead. */
function storedBy(id: number, { followers, leader }: LeaderView): number {
  if (id === leader) return Infinity;
  const follower = followers.find((each) => each.id === id);
  return follower?.active === true ? follower.matchIndex : -1;
}

/** Whether a server is active and has stored the last change of members. */
function isLiving({ id }: Member, view: LeaderView): boolean {
  return storedBy(id, view) >= view.lastChangeIndex;
}

function hasLivingMajority(members: readonly Member[], view: LeaderView): boolean {
  const voters = members.filter((member) => member.isVoter);
  return voters.filter((voter) => isLiving(voter, view)).length * 2 > voters.length;
}
