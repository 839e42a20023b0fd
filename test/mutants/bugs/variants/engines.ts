import type { Mutant } from "../../mutant.js";

/** Bugs that show with only one engine. */
export const engineMutants: readonly Mutant[] = [
  {
    name: "raft-pre-vote-waits-for-log",
    bug: "the reply to a pre-vote waits for a slow sync of the log, so the survivors split the vote",
    edits: [
      ["raft/core/election.ts", "state.replyAfterHardState(requestId, reply);", "state.reply(requestId, reply);"],
    ],
    scripts: ["test/server/simulated/node/group/slow-failovers.test.ts"],
  },
  {
    name: "paxos-probe-waits-for-log",
    bug: "the reply to a probe waits for a slow sync of votes, so two proposers duel",
    edits: [["paxos/core/promises.ts", "would duel.\n  state.replyAfterHardState(", "would duel.\n  state.reply("]],
    scripts: ["test/paxos/acceptor.test.ts"],
  },
  {
    name: "raft-snapshot-counts-as-caught-up",
    bug: "a follower that has only the leader's snapshot counts as caught up",
    edits: [
      ["consensus/core/server-core.ts", "state.now : state.commitReportedAt", "state.now : state.lastLeaderContact"],
    ],
    scripts: ["test/etcd/restart.test.ts"],
  },
  {
    name: "raft-status-names-former-members",
    bug: "without a leader, the status names the members of a restarted node's snapshot",
    edits: [
      [
        "server/health/group-views.ts",
        "list === undefined || list.generation < view.generation ? view : { ...view, ...list }",
        "view",
      ],
    ],
    scripts: ["test/server/simulated/health/outage-members.test.ts"],
  },
  {
    name: "raft-early-candidate-keeps-asking",
    bug: "a server keeps asking for early pre-votes although its rival's log is ahead",
    edits: [
      [
        "raft/core/election.ts",
        "stopPreVotesInFavorOf(message.candidate, isCandidateAhead)",
        "stopPreVotesInFavorOf(message.candidate)",
      ],
    ],
    scripts: ["test/consensus/early-election.test.ts"],
  },
  {
    name: "paxos-data-loss-not-reported",
    bug: "a leader does not report a follower that has less than it acknowledged",
    edits: [["paxos/core/leader.ts", "state.recordDataLoss(acceptor);", ""]],
    scripts: ["test/server/simulated/node/identity/old-copies.test.ts"],
  },
  {
    name: "paxos-wrong-snapshot-spreads",
    bug: "a replica sends a learner a snapshot of a state that is known to be wrong",
    edits: [
      [
        "paxos/core/learner.ts",
        "if (state.snapshotIndex <= state.withheldIndex) return state.reply(request, empty);",
        "",
      ],
    ],
    scripts: ["test/server/simulated/node/group/divergence.test.ts"],
  },
  {
    name: "paxos-transfer-reported-as-timeout",
    bug: "the election after a transfer of leadership is reported with another reason",
    edits: [["paxos/core/prepare.ts", 'if (handover !== 0) state[Internal.electionReason] = "transfer";', ""]],
    scripts: ["test/server/simulated/health/elections.test.ts"],
  },
  {
    name: "paxos-restore-writes-raft-rows",
    bug: "a restore writes the entries of a Paxos log without their ballots",
    edits: [["server/offline/restore-directories.ts", '(engine === "paxos" ? [term, ...entry] : entry)', "entry"]],
    scripts: ["test/server/simulated/restore.test.ts"],
  },
];
