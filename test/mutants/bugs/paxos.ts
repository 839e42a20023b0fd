import type { Mutant } from "../mutant.js";

const PROMISES = "paxos/core/promises.ts";
const COMMIT = "paxos/core/commit.ts";
const LEADER = "paxos/core/leader.ts";
const LEARNER = "paxos/core/learner.ts";
const PREPARE = "paxos/core/prepare.ts";
const STATE = "consensus/core/server-state.ts";
const CORE = "consensus/core/server-core.ts";
const LEADER_READS = "consensus/core/leader-reads.ts";
const PAXOS_STATE = "paxos/core/state.ts";

const acceptor = ["test/paxos/acceptor.test.ts"];
const proposer = ["test/paxos/log-proposer.test.ts"];

const phase1: readonly Mutant[] = [
  {
    name: "paxos-promises-cross",
    engine: "paxos",
    bug: "proposers livelock when promises are slow: they preempt each other with new ballots forever",
    edits: [[PROMISES, "state.waitForPromises(MAX_PREPARE_TIMEOUTS / 4)", "state.resetElectionTimer()"]],
    scripts: ["test/paxos/acceptor.test.ts"],
  },
  {
    name: "paxos-promise-not-stored",
    bug: "an acceptor does not persist its promises",
    edits: [[PAXOS_STATE, "return [this.term, this.votedFor, this.commitIndex];", "return null;"]],
    scripts: acceptor,
    sweep: 100,
  },
  {
    name: "paxos-promise-told-before-stored",
    bug: "a promise is sent before it is durable",
    edits: [
      [STATE, "const after = this.lastWrite;", 'const after = message.type === "prepareReply" ? 0 : this.lastWrite;'],
    ],
    scripts: acceptor,
    sweep: 100,
  },
  {
    name: "paxos-own-promise-before-stored",
    bug: "a proposer counts its own promise, and requests others, before it is durable",
    edits: [[STATE, "this.ownVoteWrite = this.lastWrite;", "this.ownVoteWrite = 0;"]],
    sweep: 100,
  },
  {
    name: "paxos-ballot-used-again",
    bug: "a server that restarts takes its promise from its last vote, and uses a ballot again",
    edits: [
      [
        PAXOS_STATE,
        "    super(options, (snapshot, promised) => {\n",
        "    const last = Math.max(0, ...rows.map((row) => (row?.[0] as number) ?? 0));\n    super({ ...options, stored: { ...options.stored, hardState: [last, null, 0] } }, (snapshot, promised) => {\n",
      ],
    ],
    scripts: acceptor,
    sweep: 200,
  },
  {
    name: "paxos-old-ballots-kept",
    bug: "ballots of version 0.1 keep their numbers, which new ones of other proposers may have too",
    edits: [["paxos/old/format-1.ts", "old === 0 ? 0 :", "old >= 0 ? old :"]],
    scripts: ["test/server/old-data.test.ts"],
    note: "no test cluster reaches 100,000 ballots",
  },
  {
    name: "paxos-promises-of-a-minority",
    bug: "phase 1 ends with one promise too few",
    edits: [
      ["consensus/core/quorum.ts", "const quorum = (unique.size >>> 1) + 1;", "const quorum = unique.size >>> 1;"],
    ],
    scripts: proposer,
    sweep: 100,
  },
  {
    name: "paxos-lower-ballot-adopted",
    bug: "a new leader re-proposes the vote with the lowest ballot in an instance",
    edits: [[PREPARE, "known.ballot < ballot", "known.ballot > ballot"]],
    scripts: proposer,
    sweep: 1000,
  },
  {
    name: "paxos-noop-over-a-vote",
    bug: "a new leader proposes its own value in instances that have votes",
    edits: [[LEADER, "entries.push(adopted.get(i)?.entry ?? noop);", "entries.push(noop);"]],
    scripts: proposer,
    sweep: 100,
  },
  {
    name: "paxos-hole-not-filled",
    bug: "a hole in the log is filled with the value that follows it",
    edits: [
      [
        LEADER,
        "entries.push(adopted.get(i)?.entry ?? noop);",
        "if (adopted.has(i)) entries.push(adopted.get(i).entry);",
      ],
    ],
    scripts: proposer,
    note: "a hole followed by votes occurs in one seed in 200",
  },
  {
    name: "paxos-votes-not-told",
    bug: "a promise reports only the last vote",
    edits: [
      [PROMISES, "const from = Math.max(message.from, state.commitIndex + 1);", "const from = state.log.lastIndex;"],
    ],
    scripts: acceptor,
    sweep: 200,
  },
  {
    name: "paxos-first-part-is-enough",
    bug: "a promise counts before all of its votes have arrived",
    edits: [[PREPARE, "if (message.next === 0) return true;", "if (message.next >= 0) return true;"]],
    scripts: proposer,
    sweep: 1000,
  },
  {
    name: "paxos-part-remembered",
    bug: "the progress of a chunked promise carries over to the next ballot",
    edits: [[PREPARE, "  state.missingFrom.clear();\n", ""]],
    scripts: proposer,
    note: "no wrong result: a request from too early an instance is refused; one seed in 25,000 shows it",
  },
];

const phase2: readonly Mutant[] = [
  {
    name: "paxos-accept-without-ballot-check",
    bug: "an acceptor votes whatever it has promised",
    edits: [[PROMISES, "const isAccepted = ballot >= state.term;", "const isAccepted = true;"]],
    scripts: acceptor,
    sweep: 200,
  },
  {
    name: "paxos-vote-not-stored",
    bug: "an acceptor does not persist its votes",
    edits: [[PROMISES, "state.persistVotes(votes);", ""]],
    scripts: acceptor,
    sweep: 100,
  },
  {
    name: "paxos-vote-told-before-stored",
    bug: "a vote is sent before it is durable",
    edits: [
      [STATE, "const after = this.lastWrite;", 'const after = message.type === "acceptReply" ? 0 : this.lastWrite;'],
    ],
    scripts: acceptor,
    sweep: 100,
  },
  {
    name: "paxos-own-vote-before-stored",
    bug: "a leader counts its own vote before it is durable",
    edits: [[COMMIT, "index < durableIndex ? votes | ownBit : votes", "votes | ownBit"]],
    scripts: proposer,
    sweep: 100,
  },
  {
    name: "paxos-chosen-by-a-minority",
    bug: "phase 2 ends with one vote too few",
    edits: [
      ["consensus/core/members.ts", "return count * 2 > this.ids.length;", "return (count + 1) * 2 > this.ids.length;"],
    ],
    scripts: proposer,
    sweep: 100,
    blackBox: 1000,
  },
  {
    name: "paxos-answers-of-an-earlier-ballot",
    bug: "votes in an earlier ballot of the same proposer count in this one",
    edits: [
      [STATE, "if (!this.isLeader() || term < this.term) return undefined;", "if (!this.isLeader()) return undefined;"],
      [STATE, " || seq <= progress.seqBeforeTracking", ""],
    ],
    scripts: proposer,
    note: "the same proposer must lead twice, and a reply must be delayed from the first leadership to the second",
  },
  {
    name: "paxos-own-votes-of-an-earlier-leadership",
    bug: "own votes of an earlier leadership count in this one, once they are durable",
    edits: [["consensus/core/disk-writes.ts", "      pending.lastIndex = firstIndex - 1;\n", ""]],
    scripts: proposer,
    note: "the same server must lead twice, with a disk that is slow in between; one seed of several thousand",
  },
  {
    name: "paxos-refusal-counts",
    bug: "a refusal counts as a vote if it names the ballot in which the leader was re-elected",
    edits: [[PROMISES, "count: isAccepted ? entries.length : 0,", "count: entries.length,"]],
    scripts: acceptor,
    note: "an accept must be late by two changes of leader, and the first leader be the third",
  },
  {
    name: "paxos-refused-leader-goes-on",
    bug: "a leader takes a refusal for a vote",
    edits: [
      [PROMISES, "count: isAccepted ? entries.length : 0,", "count: entries.length,"],
      [
        STATE,
        "    if (term > this.term) {\n      this.becomeFollower",
        "    if (term < 0) {\n      this.becomeFollower",
      ],
    ],
    scripts: proposer,
    sweep: 200,
  },
];

const learning: readonly Mutant[] = [
  {
    name: "paxos-old-vote-taken-for-chosen",
    bug: "a learner treats its vote from an earlier ballot as the value that the leader says is chosen",
    edits: [[LEARNER, "state.log.voteAt(index + 1)?.ballot === ballot", "state.log.voteAt(index + 1) !== undefined"]],
    scripts: acceptor,
    sweep: 500,
  },
  {
    name: "paxos-votes-taught-as-chosen",
    bug: "a server replies to a request for chosen values with its votes",
    edits: [[LEARNER, "log.votesFrom(from, commitIndex, ", "log.votesFrom(from, log.lastIndex, "]],
    sweep: 200,
  },
  {
    name: "paxos-snapshot-drops-votes",
    bug: "a snapshot also discards the votes after its index",
    edits: [[CORE, "/* truncates */ false", "/* truncates */ true"]],
    scripts: acceptor,
    sweep: 200,
  },
  {
    name: "paxos-foreign-snapshot-not-kept",
    bug: "an installed snapshot is passed to the storage as a local one",
    edits: [
      [
        LEARNER,
        "state.persistSnapshot(snapshot, /* isInstalled */ true, /* truncates */ false);",
        "state.persistSnapshot(snapshot, false, false);",
      ],
    ],
    scripts: acceptor,
    sweep: 100,
  },
  {
    name: "paxos-reads-without-quorum",
    bug: "a leader serves reads without confirming its leadership",
    edits: [[LEADER_READS, "if (hasLease(state)) {", "if (state.isLeader()) {"]],
    sweep: 1000,
  },
  {
    name: "paxos-restart-forgets-the-lease",
    bug: "an acceptor that restarts promises at once, though its leader may read under a lease",
    edits: [[STATE, "    if (this.config.leaseReads && this.term > 0) this.lastLeaderContact = this.now;\n", ""]],
    scripts: acceptor,
    note: "needs lease reads, an acceptor that restarts within the lease, and a reader at the leader that was cut off",
  },
];

/** Bugs in Multi-Paxos promises, votes and learning. The sweep runs these mutants on that engine. */
export const paxosMutants: readonly Mutant[] = [...phase1, ...phase2, ...learning].map((mutant) => ({
  ...mutant,
  engine: "paxos",
}));
