import { ServerCore, type CoreOptions, type Protocol } from "../../consensus/core/index.js";
import type { AcceptorProgress } from "./acceptor-progress.js";
import { handleAccept, handlePrepare } from "./promises.js";
import { maybeCommit } from "./commit.js";
import { append, becomeLeader, handleAcceptReply, handOver, heartbeat, sendAccepts, sendHeartbeat } from "./leader.js";
import { handleLearn, handleLearnReply, handleLearnUnanswered } from "./learner.js";
import { handlePrepareReply, handleTakeOver, prepare, requestPromise } from "./prepare.js";
import { PaxosState } from "./state.js";
import type { Reply, Request } from "./messages.js";

const PAXOS: Protocol<Request, Reply, AcceptorProgress, PaxosState> = {
  requests: { prepare: handlePrepare, accept: handleAccept, learn: handleLearn, takeOver: handleTakeOver },
  replies: {
    prepareReply: handlePrepareReply,
    acceptReply: handleAcceptReply,
    learnReply: handleLearnReply,
    takeOverReply: (state, _, { ballot }) => state.observeTerm(ballot),
  },
  handleUnanswered: handleLearnUnanswered,
  campaign: prepare,
  requestVote: requestPromise,
  becomeLeader,
  append,
  replicate: sendAccepts,
  sendHeartbeat,
  heartbeat,
  maybeCommit,
  compactLog: (state, index) => state.log.compactTo(index, state.log.termAt(index), state.term),
  handOver,
};

/** Multi-Paxos as a deterministic state machine: the shared server core with a log of instances and one ballot for all. */
export class PaxosCore extends ServerCore<Request, Reply, AcceptorProgress, PaxosState> {
  constructor(options: CoreOptions) {
    super(PAXOS, new PaxosState(options));
  }
}
