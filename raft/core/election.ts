import type { RaftState } from "./state.js";
import type { RequestVote, RequestVoteReply } from "./messages.js";

/** §5.2: the election timer ran out, and if there was a pre-vote, a majority is in favour. */
export function campaign(state: RaftState): void {
  state.campaignIsTransfer = false;
  state.campaign();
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
  state.send(voter, message, preVote ? 0 : state.ownVoteWrite);
}

export function handleRequestVote(state: RaftState, request: number, message: RequestVote): void {
  const granted = decideVote(state, message);
  if (granted && !message.preVote) {
    if (state.votedFor === null) state.setTerm(state.term, message.candidate);
    state.resetElectionTimer();
  }
  state.reply(request, {
    type: "requestVoteReply",
    term: state.term,
    requestTerm: message.term,
    preVote: message.preVote,
    granted,
  });
}

function decideVote(state: RaftState, message: RequestVote): boolean {
  if (message.term < state.term) return false;
  if (!message.transfer && state.leaderIsAlive()) return false;
  const upToDate = state.log.isUpToDate(message.lastLogIndex, message.lastLogTerm);
  if (message.preVote && !upToDate) standInstead(state);
  // A pre-vote changes neither term nor vote, and never delays this server's own election.
  if (message.preVote) return message.term > state.term && upToDate;
  if (message.term > state.term) state.becomeFollower(message.term, null);
  return upToDate && (state.votedFor === null || state.votedFor === message.candidate);
}

/**
 * A follower that rested when its leader died lacks the last entries, and cannot win. Its timer must not run out in vain, so the
 * followers that refuse it stand soon. They draw their times, because there may be several.
 */
function standInstead(state: RaftState): void {
  const { restMs } = state.config;
  if (restMs === 0 || state.leader === null) return;
  state.electionDeadline = Math.min(state.electionDeadline, state.now + state.random.next() * restMs);
}

export function handleRequestVoteReply(state: RaftState, from: number, message: RequestVoteReply): void {
  if (message.term > state.term) {
    // Also from a voter that refuses: without its term a server with a shorter log could block an election.
    state.becomeFollower(message.term, null);
  } else if (state.isAsking(message.requestTerm, message.preVote)) {
    state.votes.set(from, message.granted);
  }
}
