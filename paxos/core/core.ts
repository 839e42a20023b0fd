// Plugs the handlers of Multi-Paxos into `ServerCore`, the pure server logic that it shares with Raft. The core takes
// messages and timer events, and produces effects for its driver to perform.

import { ServerCore, type CoreOptions, type Protocol } from "../../consensus/core/index.js";
import type { AcceptorProgress } from "./acceptor-progress.js";
import { handleAccept, handlePrepare } from "./promises.js";
import { maybeCommit } from "./commit.js";
import {
  becomeLeader,
  handleAcceptReply,
  handOver,
  heartbeat,
  proposeUnlessStopped,
  sendAccepts,
  sendHeartbeat,
} from "./leader.js";
import { handleLearn, handleLearnReply, handleLearnUnanswered } from "./learner.js";
import { handlePrepareReply, handleTakeOver, prepare, requestPromise } from "./prepare.js";
import { PaxosState } from "./state.js";
import { continueChange, proposeMembers } from "./stop-sign.js";
import type { Reply, Request } from "./messages.js";

/**
 * `continueChange` takes the next step of a membership change. It follows each handler that may advance the commit
 * index.
 */
const PAXOS: Protocol<Request, Reply, AcceptorProgress, PaxosState> = {
  requests: { prepare: handlePrepare, accept: handleAccept, learn: handleLearn, takeOver: handleTakeOver },
  replies: {
    prepareReply: handlePrepareReply,
    acceptReply(state, from, message) {
      handleAcceptReply(state, from, message);
      continueChange(state);
    },
    learnReply(state, from, message) {
      handleLearnReply(state, from, message);
      continueChange(state);
    },
    takeOverReply: (state, _, { ballot }) => state.observeTerm(ballot),
  },
  handleUnanswered: handleLearnUnanswered,
  handleElectionTimeout: (state) => (state.config.preVote ? state.startElection("precandidate") : prepare(state)),
  requestVote: requestPromise,
  countVotes(state) {
    const result = state.tallyVotes();
    if (result === "lost") {
      state.becomeFollower(state.term, null);
    } else if (result === "won") {
      (state.role === "precandidate" ? prepare : becomeLeader)(state);
    }
  },
  append: proposeUnlessStopped,
  proposeMembers,
  replicate: sendAccepts,
  sendHeartbeat,
  heartbeat,
  maybeCommit(state) {
    maybeCommit(state);
    continueChange(state);
  },
  compactLog: (state, index) => state.log.compactTo(index, state.log.termAt(index), state.term),
  transferRequest: handOver,
};

/**
 * Multi-Paxos as a deterministic state machine: the shared server core with a log of instances and one ballot for all.
 */
export class PaxosCore extends ServerCore<Request, Reply, AcceptorProgress, PaxosState> {
  constructor(options: CoreOptions) {
    super(PAXOS, new PaxosState(options));
  }
}
