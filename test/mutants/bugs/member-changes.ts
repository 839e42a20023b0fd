import type { Edit, Mutant } from "../mutant.js";

const CHANGES = "consensus/core/member-changes.ts";
const HISTORY = "consensus/core/member-history.ts";
const MEMBERS = "consensus/core/member-state.ts";
const CORE = "consensus/core/server-core.ts";
const LEADER_READS = "consensus/core/leader-reads.ts";

const caughtBy =
  (script: string) =>
  (name: string, bug: string, edit: Edit): Mutant => ({ name, bug, edits: [edit], scripts: [script] });
const ofCore = caughtBy("test/raft/member-changes.test.ts");
const ofDriver = caughtBy("test/consensus/driver-members.test.ts");

/** The rules of a membership change that both engines share. */
export const memberChangeMutants: readonly Mutant[] = [
  ofCore("change-before-own-commit", "a leader changes the members before it has committed in its term", [
    CHANGES,
    "!leader.hasCommittedInTerm()",
    "false",
  ]),
  ofCore("change-upon-change", "a leader begins a change before the last one is committed", [
    CHANGES,
    "leader.isChangingMembers()",
    "false",
  ]),
  ofCore("change-of-two-voters", "two voters come or go in one change", [
    CHANGES,
    "changed.length > 1",
    "changed.length > 2",
  ]),
  ofCore("change-removes-the-leader", "a leader removes itself", [CHANGES, "departed.id === leader", "false"]),
  ofCore("change-demotes-a-voter", "a voter becomes a learner", [CHANGES, "isReplacedBy(departed, learner)", "true"]),
  ofCore("change-to-an-older-generation", "the generation of the members decreases", [
    CHANGES,
    "next.generation < current.generation",
    "false",
  ]),
  ofCore("non-voter-campaigns", "a server campaigns although its log does not name it as a voter", [
    CORE,
    "if (state.isVoter) return",
    "if (state.me >= 0) return",
  ]),
  ofCore("learner-obeys-timeout-now", "a learner campaigns when it is told to take over", [
    "raft/core/election.ts",
    "isCurrent && state.isVoter",
    "isCurrent",
  ]),
  ofCore("joiner-takes-an-old-place", "a joining server takes an unknown incarnation for its own", [
    HISTORY,
    "if (!this.#isJoining()) return true;",
    "if (member.id >= 0) return true;",
  ]),
  ofDriver("unknown-sender-refused", "a server refuses a leader that is not among its peers", [
    "consensus/member-ends.ts",
    "this.isDynamic || this.#ends.has(id)",
    "this.#ends.has(id)",
  ]),
  ofCore("learners-commit", "learners count for a commit", [
    "raft/core/leader.ts",
    "otherVoters, matchIndex",
    "state.followers, matchIndex",
  ]),
  ofCore("learners-confirm-reads", "learners count for a read", [
    LEADER_READS,
    "state.voters, roundConfirmedBy",
    "state.followers, roundConfirmedBy",
  ]),
  ofCore("learners-keep-a-leader", "learners count for check-quorum", [
    CORE,
    "majority(now, voters,",
    "majority(now, this.state.followers,",
  ]),
  ofCore("learners-make-a-voter-spare", "learners count when the leader decides whom to defer", [
    "consensus/core/deferred-replication.ts",
    "majority(leaderValue, leader.voters,",
    "majority(leaderValue, (leader as any).followers,",
  ]),
  ofCore("transfer-to-a-learner", "leadership is transferred to a learner", [
    CORE,
    "!state.members.others.includes(to)",
    "false",
  ]),
  ofCore("change-resets-all-progress", "a change restarts the progress of the followers that stay", [
    MEMBERS,
    "stayers(this.followers,",
    "stayers([] as P[],",
  ]),
  ofCore("reply-from-an-earlier-stay", "a reply from a server's earlier membership counts", [
    "consensus/core/server-state.ts",
    " || seq <= progress.seqBeforeTracking",
    "",
  ]),
  ofCore("snapshot-has-the-latest-members", "a snapshot carries a list from after its index", [
    HISTORY,
    "const list = this.at(index);",
    "const list = this.at(Infinity);",
  ]),
  ofCore("installed-snapshot-loses-learners", "a received snapshot keeps only the ids of the voters", [
    "raft/core/follower.ts",
    "memberList ? { ...snapshot, memberList } : snapshot",
    "snapshot",
  ]),
  ofCore("removed-by-a-lagging-server", "a new member believes a server that has not heard of it yet", [
    HISTORY,
    "if (index < added.index) return false;",
    "",
  ]),
  ofDriver("removed-server-never-learns", "a removed server does not ask the others", [
    "consensus/removal.ts",
    "if (id !== me) void",
    "if (id < 0) void",
  ]),
  ofDriver("version-ignores-learners", "a version rises although a learner does not support it", [
    "service/server/member-ends.ts",
    "filter(({ id }) => id !== log.id)",
    "filter(({ id, isVoter }) => isVoter && id !== log.id)",
  ]),
];
