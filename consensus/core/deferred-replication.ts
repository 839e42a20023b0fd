import type { Deferral, Progress } from "./progress.js";
import type { ServerState } from "./server-state.js";
import type { Message, RequestMessage } from "./types.js";

// Deferred replication ("thrifty" in Moraru et al., EPaxos). A leader needs only a majority, yet every message to a
// further follower costs both sides a wake-up and the follower an fsync. So the leader defers a follower whose reply it
// did not need, and sends it one batch per interval. If another server stalls, the quorum needs that follower's next
// reply and the deferral ends.
//
// Paxos defers only the messages of ReadIndex rounds, because an acceptor that misses a vote has to fetch the value,
// which costs more. Safety does not depend on any of this: deferral is indistinguishable from a slow network.

/**
 * A follower is deferred only if its round trip is within this fraction of the batch interval. On longer links jitter
 * outweighs the cost of a message, so the leader should use whichever reply comes first.
 */
const NEAR_FRACTION = 1 / 4;

type Leader = Pick<
  ServerState<RequestMessage, Message, Progress>,
  | "config"
  | "durableIndex"
  | "voters"
  | "log"
  | "members"
  | "now"
  | "reads"
  | "transferTarget"
  | "nextBatchAt"
  | "notices"
>;

/**
 * Returns whether the quorum does not need this follower: a majority of other servers, none of them deferred, has
 * stored as many entries and confirmed as many ReadIndex rounds.
 */
export function isOutsideQuorum(leader: Leader, follower: Progress): boolean {
  const storedByOthers = majorityWithout(leader, follower, "matchIndex", leader.durableIndex);
  if (storedByOthers < follower.matchIndex) return false;

  const latestRound = leader.reads.context;
  const roundConfirmedByFollower = follower.readContext;
  const roundConfirmedByOthers = majorityWithout(leader, follower, "readContext", latestRound);
  return roundConfirmedByOthers >= roundConfirmedByFollower;
}

/** Lower than any index or round number, so a follower with this value adds nothing to a majority. */
const NOT_COUNTED = -1;

/** Returns the highest value of `field` that a majority reaches without `excluded` and without deferred followers. */
function majorityWithout(
  leader: Leader,
  excluded: Progress,
  field: "matchIndex" | "readContext",
  leaderValue: number,
): number {
  return leader.members.majority(leaderValue, leader.voters, (voter) => {
    const isCounted = voter !== excluded && voter.deferred === null;
    return isCounted ? voter[field] : NOT_COUNTED;
  });
}

/**
 * Starts batching the messages to a follower, unless it is distant or catching up, or leadership is being transferred.
 */
export function defer(leader: Leader, follower: Progress, deferral: Deferral): void {
  const { followerBatchMs } = leader.config;
  const isDistant = follower.minRoundTripMs > followerBatchMs * NEAR_FRACTION;
  if (isDistant || leader.transferTarget !== null) return;
  // While the leader announces its commits (commit-notices.ts), followers are serving clients' reads and watches, so
  // they need every entry at once.
  if (leader.now < leader.notices.until) return;
  const hasBeenSentWholeLog = follower.state === "replicate" && follower.nextIndex > leader.log.lastIndex;
  if (!hasBeenSentWholeLog) return;

  follower.deferred = deferral;
  leader.nextBatchAt = Math.min(leader.nextBatchAt, leader.now + followerBatchMs);
}
