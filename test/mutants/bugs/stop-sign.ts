import type { Edit, Mutant } from "../mutant.js";

const LEADER = "paxos/core/leader.ts";
const LEARNER = "paxos/core/learner.ts";
const PREPARE = "paxos/core/prepare.ts";
const PROMISES = "paxos/core/promises.ts";
const STATE = "paxos/core/state.ts";
const STOP_SIGN = "paxos/core/stop-sign.ts";

/** The bugs that the sweep must catch too, which shows that its plans and its oracle reach the stop sign. */
const SWEPT = ["command-behind-members", "ballot-outlives-members", "stale-proposer-promised"];

function inPaxos(name: string, bug: string, ...edits: Edit[]): Mutant {
  const mutant = {
    name: `paxos-${name}`,
    engine: "paxos",
    bug,
    edits,
    scripts: ["test/paxos/stop-sign.test.ts"],
  } as const;
  return SWEPT.includes(name) ? { ...mutant, scenario: "changing", sweep: 100 } : mutant;
}

/** Bugs in the way that Multi-Paxos changes its members. */
export const stopSignMutants: readonly Mutant[] = [
  inPaxos("members-before-chosen", "members take effect as soon as they are in the log, as in Raft", [
    STATE,
    "membersUpTo(): number {\n    return this.commitIndex;",
    "membersUpTo(): number {\n    return Infinity;",
  ]),
  inPaxos("members-proposed-early", "members are proposed before all earlier instances are chosen", [
    STOP_SIGN,
    " || state.commitIndex < state.stopAt - 1",
    "",
  ]),
  inPaxos("command-behind-members", "a leader proposes commands behind an entry of members", [
    LEADER,
    "state.stopAt === Infinity ? propose(state, type, data) : 0",
    "propose(state, type, data)",
  ]),
  inPaxos("found-members-passed", "a new leader proposes values behind the members that phase 1 found", [
    LEADER,
    " && i <= state.stopAt;",
    ";",
  ]),
  inPaxos("old-votes-sent-behind-members", "a leader sends its votes of earlier ballots behind an entry of members", [
    STATE,
    "Math.min(this.log.lastIndex, this.stopAt)",
    "this.log.lastIndex",
  ]),
  inPaxos("ballot-outlives-members", "a leader keeps its ballot when new members are chosen, without phase 1", [
    STOP_SIGN,
    "if (wasLeader && state.isVoter) return prepare(state);",
    "if (wasLeader) return void Object.assign(state, { stopAt: Infinity, campaignMembersIndex: state.membersIndex });",
  ]),
  inPaxos("candidate-outlives-members", "a candidate that learns new members keeps the promises of the old ones", [
    STOP_SIGN,
    'if (state.role === "follower") return;',
    "if (!state.isLeader()) return;",
  ]),
  inPaxos("stale-proposer-promised", "an acceptor promises to a proposer that has not learned the newest members", [
    PROMISES,
    "if (membersIndex < state.membersIndex) return false;",
    "",
  ]),
  inPaxos("refused-proposer-learns-nothing", "a proposer that is refused for its members does not fetch the new ones", [
    PREPARE,
    "(message.membersIndex ?? 0) > state.membersIndex",
    "false",
  ]),
  inPaxos("removed-leader-campaigns", "a leader that has committed its own removal runs phase 1 again", [
    STOP_SIGN,
    "wasLeader && state.isVoter",
    "wasLeader",
  ]),
  inPaxos("learner-takes-over", "a learner campaigns when it is told to take over", [
    PREPARE,
    "isCurrent && state.isVoter",
    "isCurrent",
  ]),
  inPaxos("chosen-members-not-stored", "a server does not persist that new members are chosen", [
    STATE,
    "this.persist(/* snapshot */ null, /* isInstalled */ false, /* no truncation */ 0, /* firstIndex */ 0, []);",
    "",
  ]),
  inPaxos("chosen-members-told-before-stored", "a server reports that it knows the members before that is durable", [
    PROMISES,
    " && state.durableWrite >= state.membersWrite",
    "",
  ]),
  inPaxos("snapshot-without-members", "an installed snapshot loses its member list", [
    LEARNER,
    "members, ...membershipFields }, ballot);",
    "members }, ballot);",
  ]),
  inPaxos("leader-without-address", "a joining server is not told where to ask for the chosen values", [
    LEARNER,
    "state.leaderMember = leader;",
    "",
  ]),
];

function inStep(name: string, bug: string, find: string, replace: string): Mutant {
  const edits: Edit[] = [["consensus/membership-steps.ts", find, replace]];
  return { name: `reconciler-${name}`, bug, edits, scripts: ["test/consensus/membership-steps.test.ts"] };
}

function inLoop(name: string, bug: string, find: string, replace: string): Mutant {
  const edits: Edit[] = [["consensus/reconciler.ts", find, replace]];
  return { name: `reconciler-${name}`, bug, edits, scripts: ["test/consensus/reconciler.test.ts"] };
}

/** Bugs in the steps from a group's members to the desired ones. */
export const reconcilerMutants: readonly Mutant[] = [
  inStep("goes-back", "a leader acts on an outdated target", "desired.generation < members.generation", "false"),
  inStep(
    "hurries",
    "a step is taken before a majority stores the last one",
    "!hasReadyMajority(present, view)",
    "false",
  ),
  inStep("keeps-dead-voter", "an unwanted dead voter stays until its replacement votes", "dead !== undefined", "false"),
  inStep("adds-voter", "a new server votes at once", "...missing.map(asLearner)", "...missing"),
  inStep(
    "promotes-early",
    "a learner is promoted before it has caught up",
    "Math.max(view.caughtUpIndex, view.lastChangeIndex)",
    "view.lastChangeIndex",
  ),
  inStep("shrinks-first", "a living voter is removed before its replacement votes", "futureVoters.length > 0", "false"),
  inStep(
    "loses-majority",
    "a living voter is removed although the rest have no living majority",
    "hasReadyMajority(withVoterRemoved(member, present, desired), view)",
    "true",
  ),
  inStep("removes-leader", "an unwanted leader removes itself", "id !== view.leader", "true"),
  inStep("trusts-new-disk", "a server with a new disk inherits a founder's vote", " && wanted.hasJoined !== true", ""),
  inLoop(
    "never-rests",
    "a reconciler polls although the members are as desired",
    " || hasReached(committed, target)",
    "",
  ),
  inLoop(
    "never-promotes",
    "a learner must have the very last entry, which it never has under load",
    "samples[0]?.index ?? commitIndex",
    "commitIndex",
  ),
];
