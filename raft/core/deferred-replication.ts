import type { RequestVote } from "./messages.js";
import type { RaftState } from "./state.js";

/**
 * Keeps deferred replication from slowing down failover. A follower that was deferred when its leader died lacks the last
 * entries and cannot win. So that its timeout is not wasted, a follower that refuses its pre-vote for that reason shortens its
 * own election timer. The delay is random, because several followers may do so.
 */
export function campaignSoonIfAhead(state: RaftState, message: RequestVote): void {
  const { followerBatchMs } = state.config;
  if (followerBatchMs === 0 || state.leader === null || !message.preVote || message.term < state.term) return;
  if (!message.transfer && state.leaderIsAlive()) return;
  if (state.log.isUpToDate(message.lastLogIndex, message.lastLogTerm)) return;
  state.electionDeadline = Math.min(state.electionDeadline, state.now + state.random.next() * followerBatchMs);
}
