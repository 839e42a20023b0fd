// The one change that deferred replication needs in Raft's elections. The deferral itself is shared with Paxos, and is
// in consensus/core/deferred-replication.ts.

import type { RequestVote } from "./messages.js";
import type { RaftState } from "./state.js";

/**
 * Keeps deferred replication from slowing down failover. With deferred replication (`followerBatchMs`), the leader
 * sends entries only in occasional batches to a follower that the quorum does not need.
 *
 * For example, S3's entries were being deferred when the leader died, so S3's log is behind S2's. S3's timer fires
 * first, but S3 cannot win. When S2 gets S3's pre-vote request, S2 campaigns soon instead of waiting out its own
 * timeout. The delay is random, because several servers may be in S2's position.
 */
export function campaignSoonIfAhead(state: RaftState, message: RequestVote): void {
  const { followerBatchMs } = state.config;
  if (followerBatchMs === 0) return;

  // Only a current pre-vote counts, and only if this server still follows the old leader.
  if (!message.preVote || message.term < state.term) return;
  if (state.leader === null) return;
  // The leader must have fallen silent. This is the test for leader stickiness from `decideVote`, although a correct
  // server never sets `transfer` on a pre-vote.
  if (!message.transfer && state.leaderIsAlive()) return;

  const isCandidateUpToDate = state.log.isUpToDate(message.lastLogIndex, message.lastLogTerm);
  if (isCandidateUpToDate) return;

  // Campaign within one batch interval, unless the election timer fires sooner anyway.
  state.electionDeadline = Math.min(state.electionDeadline, state.now + state.random.next() * followerBatchMs);
}
