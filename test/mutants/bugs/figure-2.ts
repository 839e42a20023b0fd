import type { Mutant } from "../mutant.js";

const ELECTION = "raft/core/election.ts";
const FOLLOWER = "raft/core/follower.ts";
const LEADER = "raft/core/leader.ts";
const STATE = "consensus/core/server-state.ts";
const CORE = "consensus/core/server-core.ts";
const APPLY = "consensus/apply-channel.ts";

/** Violations of Figure 2 whose only check is a lab. lab-checks.ts names the test for each. */
export const figure2Mutants: readonly Mutant[] = [
  {
    name: "own-vote-not-stored",
    bug: "a candidate persists its term without its own vote",
    edits: [
      [
        STATE,
        "[this.term, this.votedFor] : null",
        "[this.term, this.votedFor === this.me ? null : this.votedFor] : null",
      ],
    ],
  },
  {
    name: "restart-commits-the-log",
    bug: "a restarted server takes its whole log for committed",
    edits: [[STATE, "this.commitIndex = this.log.lastIncludedIndex;", "this.commitIndex = this.log.lastIndex;"]],
  },
  {
    name: "match-index-kept",
    bug: "a re-elected leader keeps the matchIndex of its earlier term",
    edits: [
      [STATE, "  readonly reads", "  former: readonly P[] = [];\n  readonly reads"],
      [STATE, "    this.followers = [];", "    this.former = this.followers;\n    this.followers = [];"],
      [
        LEADER,
        "otherVoters, matchIndex);",
        "otherVoters, (each) =>\n    Math.max(each.matchIndex, state.former.find(({ id }) => id === each.id)?.matchIndex ?? 0));",
      ],
    ],
  },
  {
    name: "commit-not-announced",
    bug: "leaderCommit is always 0",
    edits: [[LEADER, "leaderCommit: state.commitIndex,", "leaderCommit: 0,"]],
  },
  {
    name: "conflicts-not-noticed",
    bug: "a follower keeps its own entry at an index, whatever the term of the new one",
    edits: [[FOLLOWER, "log.termAt(index) === entry.term", "log.termAt(index) !== undefined"]],
  },
  {
    name: "overlapping-append-dropped",
    bug: "a follower appends nothing if it already has the request's first entry",
    edits: [[FOLLOWER, "if (skip === entries.length) return;", "if (skip === entries.length || skip > 0) return;"]],
  },
  {
    name: "follower-never-commits",
    bug: "a follower ignores leaderCommit",
    edits: [[FOLLOWER, "  state.advanceCommit(Math.min(message.leaderCommit, lastNew));\n", ""]],
  },
  {
    name: "candidate-claims-its-term",
    bug: "a candidate sends its current term as lastLogTerm",
    edits: [[ELECTION, "lastLogTerm: state.log.lastTerm,", "lastLogTerm: state.term,"]],
  },
  {
    name: "stale-candidate-gets-votes",
    bug: "a vote is granted for an earlier term",
    edits: [[ELECTION, "  if (message.term < state.term) return false;\n", ""]],
  },
  {
    name: "heartbeat-clears-the-vote",
    bug: "a message from the leader clears votedFor, which leader stickiness hides for a while",
    edits: [
      [
        STATE,
        "    this.becomeFollower(term, leader);",
        "    this.becomeFollower(term, leader);\n    this.votedFor = null;",
      ],
    ],
  },
  {
    name: "vote-kept-in-a-new-term",
    bug: "a new term does not clear votedFor",
    edits: [[STATE, "this.setTerm(term, null);", "this.setTerm(term, this.votedFor);"]],
  },
  {
    name: "last-commit-not-applied",
    bug: "lastApplied stays one entry behind commitIndex",
    edits: [[APPLY, "index <= commitIndex && this.#batch.length", "index < commitIndex && this.#batch.length"]],
  },
  {
    name: "later-term-of-candidates-ignored",
    bug: "a voter does not adopt the term of a RequestVote",
    edits: [[ELECTION, "if (message.term > state.term) state.becomeFollower(message.term, null);", ""]],
  },
  {
    name: "later-term-of-leaders-ignored",
    bug: "a follower does not adopt the term of an AppendEntries",
    edits: [[STATE, "this.becomeFollower(term, leader);", "this.becomeFollower(this.term, leader);"]],
  },
  {
    name: "no-election-timeout",
    bug: "the election timer starts no election",
    edits: [[CORE, "if (state.isVoter) return this.#protocol.handleElectionTimeout(state);", ""]],
  },
  {
    name: "heartbeat-keeps-the-timer",
    bug: "a message from the leader does not reset the election timer",
    edits: [[STATE, "    this.resetElectionTimer();\n    return true;", "    return true;"]],
  },
  {
    name: "granted-vote-keeps-the-timer",
    bug: "granting a vote does not reset the election timer",
    edits: [[ELECTION, "    state.resetElectionTimer();\n", ""]],
  },
  {
    name: "election-in-the-same-term",
    bug: "a candidate does not increment its term",
    edits: [[STATE, "this.setTerm(this.nextTerm(), this.me);", "this.votedFor = this.me;"]],
  },
  {
    name: "one-voter-not-asked",
    bug: "a candidate does not ask every server for its vote",
    edits: [[CORE, "lossyNetwork ? state.members.others :", "lossyNetwork ? state.members.others.slice(1) :"]],
  },
  {
    name: "candidate-keeps-its-vote-free",
    bug: "a candidate does not set votedFor",
    edits: [[STATE, "this.setTerm(this.nextTerm(), this.me);", "this.setTerm(this.nextTerm(), null);"]],
  },
  {
    name: "candidate-never-retries",
    bug: "a candidate does not restart its election timer",
    edits: [
      [
        STATE,
        "this.votes.clear();\n    this.resetElectionTimer();",
        "this.votes.clear();\n    this.electionDeadline = this.now + 1e9;",
      ],
    ],
  },
  {
    name: "election-needs-all-votes",
    bug: "a candidate waits for the votes of all servers",
    edits: [["consensus/core/quorum.ts", "(unique.size >>> 1) + 1;", "unique.size;"]],
  },
  {
    name: "candidate-ignores-the-leader",
    bug: "a candidate stays one when it hears from the leader of its term",
    edits: [
      [
        STATE,
        "this.becomeFollower(term, leader);",
        'if (term > this.term || this.role !== "candidate") this.becomeFollower(term, leader);',
      ],
    ],
  },
  {
    name: "idle-leader-is-silent",
    bug: "a leader sends nothing while it has no entries to send",
    edits: [[LEADER, "if (!sent || isResendingToLiveFollower(state, progress)) sendHeartbeat(state, progress);", ""]],
  },
  {
    name: "start-returns-the-next-index",
    bug: "start() reports another index than that of its entry",
    edits: [[LEADER, "  return firstIndex;", "  return firstIndex + 1;"]],
  },
  {
    name: "entries-not-sent",
    bug: "a leader sends only heartbeats",
    edits: [[LEADER, "  let sent = false;", "  let sent = false;\n  if (state.isLeader()) return sent;"]],
  },
  {
    name: "next-index-never-lowered",
    bug: "a leader ignores a failed consistency check",
    edits: [[LEADER, "    onMismatch(state, progress, message);\n", ""]],
  },
  {
    name: "leader-never-commits",
    bug: "acknowledgements do not advance the commit index",
    edits: [[LEADER, "  if (hasAdvanced && index > state.commitIndex) maybeCommit(state);\n", ""]],
  },
];
