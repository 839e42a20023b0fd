import type { Progress } from "./progress.js";
import type { ServerState } from "./server-state.js";
import type { Message, RequestMessage, ServerStatus } from "./types.js";

/** Returns a copy of a server's status as plain data. */
export function statusOf<Q extends RequestMessage, A extends Message, P extends Progress>(
  state: ServerState<Q, A, P>,
): ServerStatus {
  const { me: id, role, term, votedFor, leader, commitIndex, durableIndex, snapshot, log, members } = state;
  return {
    id,
    role,
    term,
    votedFor,
    leader,
    commitIndex,
    durableIndex,
    lastIncludedIndex: state.snapshotIndex,
    lastIncludedTerm: snapshot?.term ?? 0,
    lastIndex: log.lastIndex,
    lastTerm: log.lastTerm,
    members: members.ids,
    ...(members.learners.length > 0 && { learners: members.learners }),
    isSettled: state.isLeader() && state.hasCommittedInTerm(),
    followers: state.followers.map((progress) => ({
      id: progress.id,
      state: progress.state,
      matchIndex: progress.matchIndex,
      hasStored: progress.hasStored,
      nextIndex: progress.nextIndex,
      inflightMessages: progress.inflightMessages,
      inflightBytes: progress.inflightBytes,
      active: state.isActive(progress),
      // A follower acknowledges entries only once it has stored them, so a long round trip suggests a slow disk.
      ...(progress.lastRoundTripMs > state.config.heartbeatMs && { slowStoreMs: progress.lastRoundTripMs }),
      hasReplied: progress.hasReplied,
      isVoter: state.voters.includes(progress),
    })),
  };
}
