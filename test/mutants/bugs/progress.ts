import type { Mutant } from "../mutant.js";

/** Bugs that keep a slow, lossy or crowded system from making progress. */
export const progressMutants: readonly Mutant[] = [
  {
    name: "slow-refusal-resets-the-timer",
    bug: "the slow sync of a refused candidate's term resets the election timer",
    edits: [["consensus/core/server-state.ts", "if (!hasVoted) return;", ""]],
    scripts: ["test/raft/slow-elections.test.ts"],
  },
  {
    name: "slow-refusal-costs-a-timeout",
    bug: "a timer that fires during the sync of a refused candidate's term starts over",
    edits: [
      [
        "consensus/core/server-state.ts",
        "this.electionDeadline = this.now + this.config.heartbeatMs;",
        "this.resetElectionTimer();",
      ],
    ],
    scripts: ["test/raft/slow-elections.test.ts"],
  },
  {
    name: "slow-refusal-counts-as-split-vote",
    bug: "a server with a slow disk spreads its timeouts further with each candidate that it refuses",
    edits: [["consensus/core/server-state.ts", "PendingSince, hasVoted)", "PendingSince, true)"]],
    scripts: ["test/raft/slow-elections.test.ts"],
  },
  {
    name: "candidate-outruns-slow-leaders",
    bug: "a candidate never backs off, however many leaders it overtakes",
    edits: [["consensus/core/vote-timing.ts", "MAX_STALE_LEADERS = 2", "MAX_STALE_LEADERS = Infinity"]],
    scripts: ["test/raft/slow-elections.test.ts"],
  },
  {
    name: "leader-quits-during-slow-transfer",
    bug: "check-quorum deposes a leader while the target of its transfer syncs its vote",
    edits: [
      [
        "consensus/core/server-core.ts",
        "transfer.isHandingOver) return true;",
        "transfer.isHandingOver && now < 0) return true;",
      ],
    ],
    scripts: ["test/raft/slow-elections.test.ts"],
  },
  {
    name: "reply-hides-a-lost-request",
    bug: "a leader forgets a lost request if the follower answers another one",
    edits: [["consensus/core/server-core.ts", "|| follower.hasLost", "|| follower.failures > 0"]],
    scripts: ["test/raft/replication.test.ts"],
  },
  {
    name: "paxos-slow-promises-get-no-time",
    bug: "each ballot gets one election timeout, even if its promises need longer",
    edits: [["paxos/core/prepare.ts", "state.unheardBallots + 1 : 0", "state.unheardBallots : 0"]],
    scripts: ["test/paxos/slow-links.test.ts"],
  },
  {
    name: "paxos-learner-timeout-fixed",
    bug: "a learner on a long link gives up each request before its reply arrives",
    edits: [["paxos/core/learner.ts", "MAX_TIMEOUT_FACTOR = 8", "MAX_TIMEOUT_FACTOR = 1"]],
    scripts: ["test/paxos/slow-links.test.ts"],
  },
  {
    name: "paxos-follower-avoids-its-leader",
    bug: "after one lost request, a learner asks the next server and not the leader that reports the values",
    edits: [["paxos/core/learner.ts", "  state.learnFrom = source;", "  state.learnFrom ??= source;"]],
    scripts: ["test/paxos/slow-links.test.ts"],
  },
  {
    name: "paxos-silent-source-asked-forever",
    bug: "a leader repeats an overdue request to the same server, which is cut off",
    edits: [
      [
        "paxos/core/learner.ts",
        "state.learnTimeouts++;\n    tryNextSource(state);",
        "state.learnTimeouts++;\n    learnRequests.restartAt(learnRequests.offset);",
      ],
    ],
    scripts: ["test/paxos/log-proposer.test.ts"],
  },
  {
    name: "paxos-forgotten-values-asked-forever",
    bug: "a leader never prepares anew, although no server still knows the instances that were reported as chosen",
    edits: [["paxos/core/leader.ts", "if (isLearningStuck(state))", "if (false && isLearningStuck(state))"]],
    scripts: ["test/paxos/log-proposer.test.ts"],
  },
  {
    name: "settings-crowd-out-a-write",
    bug: "the leader's periodic settings take the room for which a write has waited",
    edits: [
      [
        "service/server/proposer.ts",
        "this.#submit(entry, hasWaited).then(onResults",
        "this.#submit(entry, false).then(onResults",
      ],
    ],
    scripts: ["test/kvraft/client/slow-commits.test.ts"],
  },
  {
    name: "transaction-requeues-forever",
    bug: "a transaction joins its wait queue again each time that a slow commit costs it the lease",
    edits: [["kvraft/client/core.ts", '"untilLeaseIsLost")', '"untilHeld")']],
    scripts: ["test/kvraft/client/slow-commits.test.ts"],
  },
  {
    name: "slow-drop-times-out",
    bug: "a mover gives the drop of a leftover at most 8 s",
    edits: [
      [
        "shards/mover/mover.ts",
        "{ signal, timeoutMs: DROP_TIMEOUT_MS }",
        "{ signal, timeoutMs: Math.min(probeMs, 8000) }",
      ],
    ],
    scripts: ["test/shards/slow-drops.test.ts"],
  },
  {
    name: "drop-probe-timeout-fixed",
    bug: "the read before a drop never gets more time than at first",
    edits: [["shards/mover/mover.ts", "PROBE_TIMEOUT_MS * 2 ** failures", "PROBE_TIMEOUT_MS"]],
    scripts: ["test/shards/slow-drops.test.ts"],
  },
  {
    name: "dead-log-freed-too-late",
    bug: "a log of overwritten values stays until the disk has no room for a burst",
    edits: [["server/node/space/keeper.ts", "HEADROOM_FACTOR = 8", "HEADROOM_FACTOR = 1"]],
    scripts: ["test/server/simulated/node/space/disk-budget.test.ts"],
  },
  {
    name: "checker-keeps-its-first-guesses",
    bug: "a stuck search starts over with the same order of guesses",
    edits: [["sim/checker/revisions.ts", "new Replay(floored, attempt.triesOthersFirst)", "new Replay(floored)"]],
    scripts: ["test/sim/checker-revisions.test.ts"],
  },
];
