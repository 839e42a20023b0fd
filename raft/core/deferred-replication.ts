import type { RequestVote } from "./messages.js";
import type { RaftState } from "./state.js";

/**
 * Keeps deferred replication from slowing down failover. (With deferred replication, the leader sends entries only in
 * occasional batches to a follower that the quorum does not need.) A follower whose entries were being deferred when
 * the leader died has a stale log and cannot win an election. A server that refuses it a pre-vote for that reason
 * campaigns soon itself, instead of waiting out its own timeout. The delay is random, because several servers may do
 * so.
 */
export function campaignSoonIfAhead(state: RaftState, message: RequestVote): void {
  const { followerBatchMs = 0 } = state.config;
  if (followerBatchMs === 0 || state.leader === null || !message.preVote || message.term < state.term) return;
  if (!message.transfer && state.leaderIsAlive()) return;
  if (state.log.isUpToDate(message.lastLogIndex, message.lastLogTerm)) return;
  state.electionDeadline = Math.min(state.electionDeadline, state.now + state.random.next() * followerBatchMs);
}
