// Single-server membership changes (dissertation §4.1). Any majority of one list overlaps any majority of the next, so
// the two lists cannot make conflicting decisions. That holds only while the voters differ by one at most, and only
// between neighboring lists.
import { InvalidArgumentError } from "../../runtime/index.js";
import { MembersBusyError } from "./errors.js";
import { whyInvalid, isSameServer, type Member, type MemberList } from "./member-list.js";
import type { Members } from "./members.js";
import type { Progress } from "./progress.js";

interface Leader {
  readonly me: number;
  readonly members: Members;
  readonly transferTarget: number | null;
  hasCommittedInTerm(): boolean;
  isChangingMembers(): boolean;
}

/**
 * Checks that the leader may change the members to `next` now.
 * @throws MembersBusyError if the leader may not change the members yet; InvalidArgumentError if `next` is not a safe
 * step.
 */
export function checkChange(leader: Leader, next: MemberList): void {
  const fault = whyInvalid(next);
  if (fault !== null) throw new InvalidArgumentError(fault);

  // An earlier leader's uncommitted change may be on a few servers. Once an entry of this term is committed, those
  // servers can no longer win an election with that change.
  if (!leader.hasCommittedInTerm()) throw new MembersBusyError("the leader has not committed an entry of its term");
  if (leader.isChangingMembers()) throw new MembersBusyError("the last change is not committed");
  if (leader.transferTarget !== null) throw new MembersBusyError("leadership is being transferred");

  const refusal = whyUnsafe(leader.members.list, next, leader.me);
  if (refusal !== null) throw new InvalidArgumentError(refusal);
}

/** Returns why the step from `current` to `next` is unsafe, or null if it is safe. `leader` is the leader's id. */
function whyUnsafe(current: MemberList, next: MemberList, leader: number): string | null {
  if (next.generation < current.generation) {
    return `generation ${next.generation} is older than the members' generation ${current.generation}`;
  }

  const departing = votersOnlyIn(current, next);
  const changed = [...departing, ...votersOnlyIn(next, current)];
  if (changed.length > 1) {
    return `the voters may differ by one server at most, but [${changed.map(({ id }) => id).join(", ")}] come or go; take one step at a time`;
  }

  const [departed] = departing;
  if (departed === undefined) return null;
  if (departed.id === leader) return `server ${leader} leads and cannot remove itself; transfer leadership first`;

  // A voter must not be demoted to a learner. It might hold the longest log, and then no election could succeed: it
  // would refuse its vote to every candidate, and a learner never campaigns. A new server may reuse its id, though.
  const learner = memberWithId(next, departed.id);
  if (learner === undefined || isReplacedBy(departed, learner)) return null;
  return `voter ${departed.id} cannot become a learner; remove it, and then add it as a learner`;
}

function memberWithId(list: MemberList, id: number): Member | undefined {
  return list.members.find((member) => member.id === id);
}

function votersOnlyIn(list: MemberList, other: MemberList): readonly Member[] {
  const votesInOther = (member: Member): boolean =>
    other.members.some((each) => each.isVoter && isSameServer(each, member));
  return list.members.filter((member) => member.isVoter && !votesInOther(member));
}

/**
 * Whether `after` is a new server that reuses the id of `before` with other storage (another incarnation).
 *
 * Normally both incarnations must be known to tell. But a cluster's first members may have no recorded incarnation
 * (""), and they must be replaceable too. So a learner with a known incarnation counts as the replacement of a voter
 * without one. It cannot be the same server, because voters never become learners.
 */
function isReplacedBy(before: Member, after: Member): boolean {
  if (!isSameServer(before, after)) return true;

  const wasUnrecordedVoter = before.isVoter && before.incarnation === "";
  const isRecordedLearner = !after.isVoter && after.incarnation !== "";
  return wasUnrecordedVoter && isRecordedLearner;
}

/**
 * Returns the followers that are members both before and after a change. The leader keeps their progress, because new
 * progress would restart a snapshot transfer, and would count as a fresh reply for check-quorum.
 */
export function stayers<P extends Progress>(
  followers: readonly P[],
  before: MemberList,
  after: MemberList,
): readonly P[] {
  return followers.filter(({ id }) => {
    const oldMember = memberWithId(before, id);
    const newMember = memberWithId(after, id);
    if (oldMember === undefined || newMember === undefined) return false;
    return !isReplacedBy(oldMember, newMember);
  });
}
