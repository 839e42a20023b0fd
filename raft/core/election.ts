// Leader election (§5.2, §5.4.1), in the order in which it happens:
//
//     follower --timeout--> precandidate --majority--> candidate --majority--> leader
//
// The precandidate stage is pre-vote (dissertation §9.6): the server checks that it could win before it increments its
// term. A higher term or a lost round leads back to follower. `ServerCore` calls these functions when a timer fires or
// a message arrives, and the `become...` methods of the state do the bookkeeping of each transition.
// No transition sends anything itself. After one that starts a round of votes, `ServerCore` calls `requestVote` for
// each voter.
//
// Example: the leader of term 4 dies, and S1's timer fires first. S2 grants it a pre-vote for term 5, and stores
// nothing. S1 syncs term 5 and its own vote, and asks again. S2 syncs its vote and replies, so S1 leads with two votes
// of three.
//
// A handler's `requestId` identifies the incoming RPC, and is passed on to `state.reply`.

import { Internal } from "../../runtime/index.js";
import type { RaftState } from "./state.js";
import type { RequestVote, RequestVoteReply, TimeoutNow } from "./messages.js";

/** Figure 2, followers and candidates: when the election timeout elapses, start a new election. */
export function handleElectionTimeout(state: RaftState): void {
  if (state.config.preVote) {
    state.startElection("precandidate");
  } else {
    campaign(state, /* isTransfer */ false);
  }
}

/**
 * Leadership transfer (dissertation §3.10): the leader tells this server to start an election now, without a pre-vote.
 */
export function handleTimeoutNow(state: RaftState, requestId: number, message: TimeoutNow): void {
  const isCurrent = state.followLeader(message.term, message.leader);
  state.reply(requestId, { type: "timeoutNowReply", term: state.term });
  if (isCurrent && state.isVoter) campaign(state, /* isTransfer */ true);
}

/**
 * Figure 2, candidates: increment the term, vote for itself, reset the election timer, and request votes from all
 * others.
 */
function campaign(state: RaftState, isTransfer: boolean): void {
  // The reason is only for logs and metrics. `campaignIsTransfer` goes into the vote requests.
  if (isTransfer) state[Internal.electionReason] = "transfer";
  state.campaignIsTransfer = isTransfer;
  state.becomeCandidate();
}

export function requestVote(state: RaftState, voter: number): void {
  const preVote = state.role === "precandidate";
  const message: RequestVote = {
    type: "requestVote",
    term: preVote ? state.nextTerm() : state.term,
    candidate: state.me,
    seq: state.nextSeq(),
    lastLogIndex: state.log.lastIndex,
    lastLogTerm: state.log.lastTerm,
    preVote,
    transfer: !preVote && state.campaignIsTransfer,
  };

  if (preVote) {
    state.send(voter, message);
  } else {
    // The request leaves only once the disk write with this candidate's new term and its own vote has completed.
    state.send(voter, message, /* after */ state.ownVoteWrite);
  }
}

/** The RequestVote receiver. A granted vote is durable before the reply is sent, and resets the election timer. */
export function handleRequestVote(state: RaftState, requestId: number, message: RequestVote): void {
  const granted = decideVote(state, message);
  if (granted && !message.preVote) {
    // Set votedFor. The term stays the same: `setTerm` takes both, because they are stored together.
    if (state.votedFor === null) state.setTerm(state.term, message.candidate);
    state.resetElectionTimer();
  }
  if (message.preVote) adjustEarlyElection(state, message, granted);

  const reply: RequestVoteReply = {
    type: "requestVoteReply",
    term: state.term,
    requestTerm: message.term,
    preVote: message.preVote,
    granted,
  };

  // A pre-vote promises nothing, so its reply waits only until the term and the vote (the "hard state") are durable,
  // and not for log entries. If it waited for entries on a slow disk, this server's own timer would fire meanwhile.
  // Both servers would then win their pre-votes, and split the vote.
  if (message.preVote) {
    state.replyAfterHardState(requestId, reply);
  } else {
    state.reply(requestId, reply);
  }
}

/**
 * An extension beyond the paper: if a follower's connections suggest that the leader has crashed, it starts pre-votes
 * without waiting for its timer (consensus/core/early-election.ts). This function adjusts such an "early election"
 * after this server has answered another server's pre-vote. It does nothing if this server has no early election.
 */
function adjustEarlyElection(state: RaftState, message: RequestVote, granted: boolean): void {
  if (granted) {
    // To avoid a split vote, this server stops its own pre-votes in favor of the candidate. The exception is a tie: if
    // both are asking and their logs are equal, the lower id carries on. The candidate's log cannot be behind, because
    // the pre-vote was granted.
    const isCandidateAhead = message.lastLogTerm > state.log.lastTerm || message.lastLogIndex > state.log.lastIndex;
    state.stopPreVotesInFavorOf(message.candidate, isCandidateAhead);
  } else {
    // This server has refused the candidate, so it tries again to win itself. Its earlier pre-votes may have failed
    // only because the candidate still trusted the leader, and the candidate's request shows that it no longer does.
    state.earlyElection?.resume(state.now);
  }
}

/** The vote rule, with the steps of Figure 2. */
function decideVote(state: RaftState, message: RequestVote): boolean {
  // Step 1: refuse a stale term.
  if (message.term < state.term) return false;
  // Leader stickiness (dissertation §4.2.3): refuse while the leader is alive, unless it requested this election.
  if (!message.transfer && state.leaderIsAlive()) return false;

  const upToDate = state.log.isUpToDate(message.lastLogIndex, message.lastLogTerm);
  // If a slow disk is still writing this server's last vote, that election may yet succeed. Do not help start another.
  if (message.preVote && state.isSyncingVote) return false;
  // A pre-vote changes neither term nor vote, and never delays this server's own election.
  if (message.preVote) return message.term > state.term && upToDate;

  if (message.term > state.term) state.becomeFollower(message.term, null);
  // Step 2: grant the vote if the candidate's log is up-to-date and no other candidate has this term's vote.
  return upToDate && (state.votedFor === null || state.votedFor === message.candidate);
}

/** Records a vote or pre-vote, if it belongs to this server's current campaign. */
export function handleRequestVoteReply(state: RaftState, from: number, message: RequestVoteReply): void {
  // Note how long the vote took. If it comes after this server has given up that campaign, the election timeout grows.
  if (!message.preVote) state.extendTimeoutIfVoteIsLate(message.requestTerm);

  if (message.term > state.term) {
    // Adopt the term of a refusal too, or a server with a higher term and a shorter log could block every election.
    state.becomeFollower(message.term, null);
  } else if (state.isCampaigning(message.requestTerm, message.preVote)) {
    state.votes.set(from, message.granted);
  }
}

/**
 * Figure 2, candidates: become leader with the votes of a majority. A majority of pre-votes starts the real election.
 */
export function countVotes(state: RaftState): void {
  const result = state.tallyVotes();
  if (result === "pending") return;
  if (result === "lost") {
    state.becomeFollower(state.term, null);
  } else if (state.role === "precandidate") {
    campaign(state, /* isTransfer */ false);
  } else {
    state.becomeLeader();
  }
}
