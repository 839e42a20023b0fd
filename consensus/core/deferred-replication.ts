import type { Duty, Progress } from "./progress.js";
import type { ServerState } from "./server-state.js";
import type { Message, RequestMessage } from "./types.js";

// A leader needs only a majority, yet each message to a further follower costs both of them a wake-up, and the follower a sync.
// So a follower whose answer was not needed rests: every `restMs` it gets all that is new in one message ("thrifty" in Moraru
// et al., EPaxos). If another server has stalled meanwhile, its next answer is needed, and it stays awake.
//
// With Paxos a rest skips only the rounds of reads: an acceptor that misses a vote has to ask for the value, which costs more.
// Safety does not depend on any of this: a rest looks like a slow network.

/**
 * A follower rests only if it can answer within this part of a rest. Over longer links the delay varies by more than a message
 * costs, so the first answer should count.
 */
const NEAR_PART = 1 / 4;

type Leader = Pick<
  ServerState<RequestMessage, Message, Progress>,
  "config" | "durableIndex" | "followers" | "log" | "members" | "now" | "reads" | "transferTarget" | "wakeAt"
>;

/** Returns whether a majority that is awake has come as far as this follower without it. */
export function isSpare(leader: Leader, follower: Progress): boolean {
  const { followers, members } = leader;
  const without = (own: number, field: "matchIndex" | "readContext"): number =>
    members.majority(own, followers, (other) => (other === follower || other.restsFrom !== null ? -1 : other[field]));
  return (
    without(leader.durableIndex, "matchIndex") >= follower.matchIndex &&
    without(leader.reads.context, "readContext") >= follower.readContext
  );
}

/** Lets a follower rest, unless it is far away, is catching up, or may have to take over. */
export function rest(leader: Leader, follower: Progress, duty: Duty): void {
  const { restMs } = leader.config;
  if (follower.quickestMs > restMs * NEAR_PART || leader.transferTarget !== null) return;
  if (follower.state !== "replicate" || follower.nextIndex <= leader.log.lastIndex) return;
  follower.restsFrom = duty;
  leader.wakeAt = Math.min(leader.wakeAt, leader.now + restMs);
}
