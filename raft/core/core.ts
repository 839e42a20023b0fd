// Plugs Raft's rules into the core that Raft and Multi-Paxos share (consensus/core/server-core.ts). The table below
// names the function that handles each message and each timer. A command goes on to leader.ts.

import { ServerCore, type CoreOptions, type Protocol } from "../../consensus/core/index.js";
import { campaignSoonIfAhead } from "./deferred-replication.js";
import {
  countVotes,
  handleElectionTimeout,
  handleRequestVote,
  handleRequestVoteReply,
  handleTimeoutNow,
  requestVote,
} from "./election.js";
import { handleAppendEntries, handleInstallSnapshot } from "./follower.js";
import {
  append,
  handleAppendEntriesReply,
  handleInstallSnapshotReply,
  transferRequest,
  heartbeat,
  maybeCommit,
  sendAppends,
  sendHeartbeat,
} from "./leader.js";
import type { FollowerProgress } from "./progress.js";
import { RaftState } from "./state.js";
import type { Reply, Request } from "./messages.js";

const RAFT: Protocol<Request, Reply, FollowerProgress, RaftState> = {
  // The receivers of the RPCs.
  requests: {
    requestVote(state, requestId, message) {
      // This only shortens the election timer, if the candidate is too far behind to win. It does not affect the vote.
      campaignSoonIfAhead(state, message);
      handleRequestVote(state, requestId, message);
    },
    appendEntries: handleAppendEntries,
    installSnapshot: handleInstallSnapshot,
    timeoutNow: handleTimeoutNow,
  },
  // The senders' handling of the replies.
  replies: {
    requestVoteReply: handleRequestVoteReply,
    appendEntriesReply: handleAppendEntriesReply,
    installSnapshotReply: handleInstallSnapshotReply,
    timeoutNowReply: (state, _, { term }) => state.observeTerm(term),
  },

  // Elections.
  handleElectionTimeout,
  requestVote, // Sends one RequestVote. Its receiver is `requests.requestVote` above.
  countVotes,

  // The leader's actions.
  append,
  replicate: sendAppends,
  sendHeartbeat, // Sends one follower an empty AppendEntries.
  heartbeat, // Sends every follower a message when the heartbeat timer fires.
  maybeCommit,
  compactLog: (state, index) => state.log.compactTo(index),
  transferRequest,
};

/**
 * Raft as a deterministic state machine: the shared core with Raft's elections (§5.2, §5.4.1) and replication (§5.3).
 */
export class RaftCore extends ServerCore<Request, Reply, FollowerProgress, RaftState> {
  constructor(options: CoreOptions) {
    super(RAFT, new RaftState(options));
  }
}
