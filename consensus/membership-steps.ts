// Plans a membership change as a series of safe single-server steps. `nextStep` is a pure function, which the leader's
// control loop (reconciler.ts) calls until the group has the desired members. For example, to replace the live voter C
// by D: add D as a learner, promote D once it has caught up, and remove C.
//
// Terms:
// - An incarnation identifies a server's storage, so a server with a new disk has a new one. "" means unknown.
// - A founder is one of the cluster's first members. The member list may not know its incarnation yet.
// - A server is alive if it has replied to the leader within an election timeout, and dead otherwise.
// - A server is ready if it is alive and has stored the last change of members.

import type { FollowerStatus, Member, MemberList } from "./core/index.js";

/**
 * A server that a group should have.
 * @inline
 */
export interface DesiredMember extends Member {
  /**
   * Set on a server that was added, or that replaced another, after the cluster was bootstrapped. Such a server may
   * have the id of a founder whose incarnation is unknown. It must not be mistaken for that founder, because it does
   * not remember how the founder voted.
   */
  readonly hasJoined?: boolean;
}

/**
 * The members that a group should have. A higher generation supersedes a lower one.
 * @inline
 */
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
   * - majority: too few of the present voters, or of those after the step, are alive and have stored the last change.
   * - learner: a future voter has not caught up, or `mayPromote` holds it back. A removal that `mayRemove` holds back
   *   has no reason of its own, and shares this one.
   */
  | { readonly type: "wait"; readonly reason: "stale" | "majority" | "learner" };

/** The result of `storedBy` for a dead server. It is lower than any log index. */
const DEAD = -1;

/** Whether a group with these committed members has finished the change to `desired`. */
export function hasReached(members: MemberList, desired: DesiredMembers): boolean {
  if (members.generation < desired.generation || members.members.length !== desired.members.length) return false;
  return members.members.every((member) => {
    const wanted = findDesired(member, desired);
    if (wanted === undefined || wanted.isVoter !== member.isVoter) return false;
    const needsNewDetails = !isEqual(member, withDetailsOf(member, wanted));
    return !needsNewDetails;
  });
}

/**
 * Returns the next step from a leader's committed `members` towards `desired`. A step changes at most one voter, and
 * leaves a majority of voters that are ready. In order of priority:
 *
 * 1. Remove an unwanted voter that is dead, because it only raises the quorum.
 * 2. Add and remove learners, and record addresses and incarnations.
 * 3. Promote a learner that has caught up.
 * 4. Once all wanted voters vote, remove an unwanted voter that is alive. The leader goes last.
 */
export function nextStep(members: MemberList, desired: DesiredMembers, view: LeaderView): MemberStep {
  if (desired.generation < members.generation) return { type: "wait", reason: "stale" };
  if (hasReached(members, desired)) return { type: "done" };

  const present = members.members;
  if (!hasReadyMajority(present, view)) return { type: "wait", reason: "majority" };
  const change = (next: readonly Member[]): MemberStep => ({
    type: "change",
    members: { generation: desired.generation, members: next },
  });

  // 1. Remove a dead voter that is unwanted.
  const unwanted = present.filter((member) => member.isVoter && findDesired(member, desired)?.isVoter !== true);
  const dead = unwanted.find(({ id }) => storedBy(id, view) === DEAD);
  if (dead !== undefined) return change(withVoterRemoved(dead, present, desired));

  // 2. Make the changes that leave the voters as they are.
  const next = withNonVotingChanges(present, desired);
  const isSame = next.length === present.length && next.every((member, i) => isEqual(member, present[i] as Member));
  // If `lastChangeIndex` is 0, even a dead follower counts as ready: a new leader presumes that it is alive, and it has
  // had nothing to store. So propose even an unchanged list. Only the followers that really run will store it.
  if (!isSame || view.lastChangeIndex === 0) return change(next);

  // 3. Promote a learner that has caught up.
  const futureVoters = present.filter((member) => !member.isVoter && findDesired(member, desired)?.isVoter === true);
  const needed = Math.max(view.caughtUpIndex, view.lastChangeIndex);
  const caughtUp = futureVoters.find(({ id }) => storedBy(id, view) >= needed && view.mayPromote?.(id) !== false);
  if (caughtUp !== undefined) {
    return change(present.map((each) => (each === caughtUp ? { ...each, isVoter: true } : each)));
  }
  if (futureVoters.length > 0) return { type: "wait", reason: "learner" };

  // If no voter is unwanted, only the new generation is left to record.
  if (unwanted.length === 0) return change(present);

  // 4. Remove an unwanted voter that is alive.
  if (view.mayRemove?.() === false) return { type: "wait", reason: "learner" };
  const removable = unwanted.filter((member) => hasReadyMajority(withVoterRemoved(member, present, desired), view));
  const follower = removable.find(({ id }) => id !== view.leader);
  if (follower !== undefined) return change(withVoterRemoved(follower, present, desired));

  // At most the leader is removable now. It cannot remove itself, so it hands over to a voter that stays.
  const staying = present.filter((member) => member.isVoter && !unwanted.includes(member));
  const successor = bestSuccessor(staying, view);
  if (removable.length > 0 && successor !== undefined) return { type: "transfer", to: successor.id };
  return { type: "wait", reason: "majority" };
}

/** Picks the next leader among the `voters` that are ready: the least slow one, then the one with the longest log. */
function bestSuccessor(voters: readonly Member[], view: LeaderView): Member | undefined {
  const slowMsOf = ({ id }: Member): number => view.followers.find((each) => each.id === id)?.slowStoreMs ?? 0;
  const candidates = voters.filter((voter) => isReady(voter, view));
  candidates.sort((a, b) => slowMsOf(a) - slowMsOf(b) || storedBy(b.id, view) - storedBy(a.id, view));
  return candidates[0];
}

/**
 * Returns the entry of `desired` for the same server: one with the same id and the same storage. Returns undefined if
 * the server is unwanted, or if a server with other storage should have its id.
 */
function findDesired({ id, incarnation }: Member, desired: DesiredMembers): DesiredMember | undefined {
  const wanted = desired.members.find((each) => each.id === id);
  if (wanted === undefined) return undefined;

  const acceptsAnyStorage = wanted.incarnation === "";
  const isSameStorage = wanted.incarnation === incarnation;
  const isSameFounder = incarnation === "" && wanted.hasJoined !== true;
  return acceptsAnyStorage || isSameStorage || isSameFounder ? wanted : undefined;
}

/** Returns `member` with the address and the incarnation of the second argument, unless they are unknown there. */
function withDetailsOf(member: Member, { address, incarnation }: Member): Member {
  return { ...member, incarnation: incarnation || member.incarnation, address: address || member.address };
}

function asLearner({ address, id, incarnation }: Member): Member {
  return { id, incarnation, address, isVoter: false };
}

/**
 * Returns the members after the removal of `voter`. If a server with other storage should have its id, that server
 * takes its place in the same step, as a learner.
 *
 * A voter that should become a learner is not demoted, but removed here and added again by a later step. A demoted
 * voter could hold the longest log. It would then refuse its vote to all others, and never campaign itself.
 */
function withVoterRemoved(voter: Member, present: readonly Member[], desired: DesiredMembers): readonly Member[] {
  const isStillWanted = findDesired(voter, desired) !== undefined;
  const replacement = isStillWanted ? undefined : desired.members.find(({ id }) => id === voter.id);
  if (replacement === undefined) return present.filter((member) => member !== voter);
  return present.map((member) => (member === voter ? asLearner(replacement) : member));
}

/** Adds the missing servers as learners, drops the unwanted learners, and updates addresses and incarnations. */
function withNonVotingChanges(present: readonly Member[], desired: DesiredMembers): readonly Member[] {
  const kept = present.flatMap((member) => {
    const wanted = findDesired(member, desired);
    if (wanted !== undefined) return [withDetailsOf(member, wanted)];
    return member.isVoter ? [member] : [];
  });
  const missing = desired.members.filter(({ id }) => !kept.some((member) => member.id === id));
  return [...kept, ...missing.map(asLearner)];
}

function isEqual(a: Member, b: Member): boolean {
  return a.id === b.id && a.incarnation === b.incarnation && a.address === b.address && a.isVoter === b.isVoter;
}

/** Returns the highest index that a server is known to store, or `DEAD`. The leader stores everything. */
function storedBy(id: number, { followers, leader }: LeaderView): number {
  if (id === leader) return Infinity;
  const follower = followers.find((each) => each.id === id);
  return follower?.active === true ? follower.matchIndex : DEAD;
}

/** Whether a server is alive and has stored the last change of members. */
function isReady({ id }: Member, view: LeaderView): boolean {
  return storedBy(id, view) >= view.lastChangeIndex;
}

function hasReadyMajority(members: readonly Member[], view: LeaderView): boolean {
  const voters = members.filter((member) => member.isVoter);
  return voters.filter((voter) => isReady(voter, view)).length * 2 > voters.length;
}
