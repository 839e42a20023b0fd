import type { Mutant } from "../mutant.js";

const ELECTION = "raft/core/election.ts";
const LOG = "raft/core/log.ts";
const QUORUM = "consensus/core/quorum.ts";
const STATE = "consensus/core/server-state.ts";
const CORE = "consensus/core/server-core.ts";

const elections = ["test/raft/election.test.ts", "test/raft/prevote.test.ts", "test/stories/elections.test.ts"];

/** Votes, terms and roles. */
export const electionMutants: readonly Mutant[] = [
  {
    name: "vote-not-stored",
    bug: "the term is persisted, but the vote is not",
    edits: [[STATE, "isChanged ? [this.term, this.votedFor] : null", "isChanged ? [this.term, null] : null"]],
    scripts: elections,
    sweep: 200,
  },
  {
    name: "vote-told-before-stored",
    bug: "a vote is sent before it is durable",
    edits: [
      [
        STATE,
        "const after = this.lastWrite;",
        'const after = message.type === "requestVoteReply" ? 0 : this.lastWrite;',
      ],
    ],
    scripts: elections,
    sweep: 200,
  },
  {
    name: "term-forgotten",
    bug: "a server that restarts takes its term from the end of its log",
    edits: [
      [
        "raft/core/state.ts",
        "super(options,",
        "super({ ...options, stored: { ...options.stored, hardState: [entryOf(entries.at(-1) ?? [0, 0, new Uint8Array(0)]).term, null] } },",
      ],
    ],
    scripts: elections,
    sweep: 200,
  },
  {
    name: "own-vote-before-stored",
    bug: "a candidate counts its own vote, and requests others, before it is durable",
    edits: [[STATE, "this.ownVoteWrite = this.lastWrite;", "this.ownVoteWrite = 0;"]],
    scripts: elections,
    sweep: 200,
  },
  {
    name: "any-log-gets-votes",
    bug: "votes are given whatever the candidate's log holds",
    edits: [
      [
        ELECTION,
        "const upToDate = state.log.isUpToDate(message.lastLogIndex, message.lastLogTerm);",
        "const upToDate = true;",
      ],
    ],
    scripts: elections,
    sweep: 200,
    blackBox: 1000,
  },
  {
    name: "longer-log-wins",
    bug: "the longer log is the newer one, whatever its terms",
    edits: [
      [
        LOG,
        "return lastTerm !== this.lastTerm ? lastTerm > this.lastTerm : lastIndex >= this.lastIndex;",
        "return lastIndex >= this.lastIndex;",
      ],
    ],
    scripts: elections,
    sweep: 1500,
    blackBox: 1500,
  },
  {
    name: "newer-and-longer-log-wins",
    bug: "a log must be ahead in both term and length, so there may be no electable candidate",
    edits: [
      [
        LOG,
        "return lastTerm !== this.lastTerm ? lastTerm > this.lastTerm : lastIndex >= this.lastIndex;",
        "return lastTerm >= this.lastTerm && lastIndex >= this.lastIndex;",
      ],
    ],
    scripts: elections,
    note: "liveness only: no candidate wins if one log is longer and the other newer, and a seed rarely leaves exactly those two in the healed majority",
  },
  {
    name: "two-votes-in-a-term",
    bug: "a vote is given although another candidate has it",
    edits: [
      [
        ELECTION,
        "return upToDate && (state.votedFor === null || state.votedFor === message.candidate);",
        "return upToDate;",
      ],
    ],
    scripts: elections,
    sweep: 200,
    blackBox: 200,
  },
  {
    name: "vote-dropped-on-step-down",
    bug: "a candidate that steps down within its term forgets that it voted",
    edits: [
      [
        STATE,
        "if (this.isLeader()) this.#endLeadership(isNewTerm);",
        'if (this.role !== "follower") this.votedFor = null;\n    if (this.isLeader()) this.#endLeadership(isNewTerm);',
      ],
    ],
    scripts: elections,
    sweep: 1500,
  },
  {
    name: "losers-wait-anew",
    bug: "a candidate that steps down for a later term waits a whole election timeout again",
    edits: [
      [
        STATE,
        "if (this.isLeader()) this.#endLeadership(isNewTerm);",
        'if (this.role !== "follower") this.resetElectionTimer();\n    if (this.isLeader()) this.#endLeadership(isNewTerm);',
      ],
    ],
    scripts: elections,
  },
  {
    name: "votes-of-a-minority",
    bug: "an election is won with one vote too few",
    edits: [[QUORUM, "const quorum = (unique.size >>> 1) + 1;", "const quorum = unique.size >>> 1;"]],
    scripts: elections,
    sweep: 200,
    blackBox: 200,
  },
  {
    name: "votes-of-an-earlier-term",
    bug: "replies from an earlier election count in the current one",
    edits: [[STATE, 'return this.role === "candidate" && term === this.term;', 'return this.role === "candidate";']],
    scripts: elections,
    sweep: 200,
  },
  {
    name: "no-random-timeouts",
    bug: "election timeouts are not randomized",
    edits: [
      [
        STATE,
        "this.electionDeadline = this.now + min + allowance + this.random.next() * spread;",
        "this.electionDeadline = this.now + min + allowance;",
      ],
    ],
    scripts: elections,
    sweep: 1000,
  },
  {
    name: "denied-votes-reset-the-timer",
    bug: "every vote request resets the election timer, even a denied one",
    edits: [
      [
        ELECTION,
        "const granted = decideVote(state, message);",
        "const granted = decideVote(state, message);\n  state.resetElectionTimer();",
      ],
    ],
    scripts: elections,
    sweep: 1000,
  },
  {
    name: "deposed-leader-resets-the-timer",
    bug: "messages from a leader of an earlier term reset the election timer",
    edits: [[STATE, "if (term < this.term) {", "this.resetElectionTimer();\n    if (term < this.term) {"]],
    scripts: elections,
    note: "liveness only: elections are slow while a deposed leader keeps sending, but check-quorum stops it",
  },
  {
    name: "later-term-in-answers-ignored",
    bug: "a leader or candidate does not step down when it sees a later term",
    edits: [
      [
        STATE,
        "    if (term > this.term) {\n      this.becomeFollower(term, null);\n      return undefined;",
        "    if (term > this.term) {\n      return undefined;",
      ],
      [
        ELECTION,
        "could block every election.\n    state.becomeFollower(message.term, null);",
        "could block every election.",
      ],
    ],
    scripts: elections,
    sweep: 1000,
  },
  {
    name: "leader-not-protected",
    bug: "a server grants a vote although it has a live leader",
    edits: [[ELECTION, "  if (!message.transfer && state.leaderIsAlive()) return false;\n", ""]],
    scripts: elections,
    note: "liveness only: a returning server deposes a leader once, and a seed hardly ever repeats that often enough to stop progress",
  },
  {
    name: "stale-crash-hint",
    bug: "a follower suspects a leader whose messages have arrived since its connection closed",
    edits: [["consensus/core/server-core.ts", " || state.lastLeaderContact > since", ""]],
    scripts: ["test/consensus/early-election.test.ts"],
  },
  {
    name: "crash-hint-ends-lease",
    bug: "with lease reads, a hint that the leader has died ends the stickiness on which its lease depends",
    edits: [
      ["consensus/core/server-core.ts", "state.config.leaseReads || !state.config.preVote", "!state.config.preVote"],
    ],
    scripts: ["test/consensus/early-election.test.ts"],
  },
  {
    name: "no-check-quorum",
    bug: "a leader that reaches no follower does not step down",
    edits: [
      [
        CORE,
        "if (state.config.checkQuorum && !this.#hasQuorumContact())",
        "if (false as boolean && !this.#hasQuorumContact())",
      ],
    ],
    scripts: elections,
    sweep: 3000,
  },
  {
    name: "members-of-the-election-count",
    bug: "a leader counts the voters from the time of its election, and ignores later membership entries",
    edits: [["consensus/core/member-state.ts", "if (this.isLeader()) this.reset", "if (this.me < 0) this.reset"]],
    scripts: ["test/raft/members.test.ts"],
  },
];
