import type { Progress } from "./progress.js";
import { EntryType, type Message, type RequestMessage } from "./types.js";

/** One handler for each type of request. For example, the handler `appendEntries` gets an AppendEntries message. */
type RequestHandlers<Q extends RequestMessage, S> = {
  readonly [T in Q["type"]]: (state: S, requestId: number, message: Q & { type: T }) => void;
};

/** One handler for each type of reply. `from` is the id of the server that replied. */
type ReplyHandlers<A extends Message, S> = {
  readonly [T in A["type"]]: (state: S, from: number, message: A & { type: T }) => void;
};

/**
 * The functions that differ between Raft and Paxos: how a leader is elected, and how it replicates. `ServerCore` calls
 * them. `Q` is the type of the requests, `A` of the replies, `P` of a follower's progress and `S` of the state.
 */
export interface Protocol<Q extends RequestMessage, A extends Message, P extends Progress, S> {
  /**
   * The handlers by message type. `requestId` identifies an incoming RPC, and its handler must emit exactly one
   * `reply` effect with that id.
   */
  readonly requests: RequestHandlers<Q, S>;
  readonly replies: ReplyHandlers<A, S>;
  /** Optional extra handling of a lost request, before the common retry logic. */
  handleUnanswered?(state: S, seq: number): void;

  /** Starts a pre-vote or an election when the election timer fires. */
  handleElectionTimeout(state: S): void;
  /** Sends one server a vote request, or a pre-vote request. */
  requestVote(state: S, voter: number): void;
  /** Changes role if the current round of votes is decided. It runs after every event while this server campaigns. */
  countVotes(state: S): void;

  /** Appends an entry for each of `data` to the leader's log; returns the index of the first. */
  append(state: S, type: EntryType, data: readonly Uint8Array[]): number;
  /**
   * Proposes a configuration entry that has passed the shared checks. By default it is appended like any other entry.
   */
  proposeMembers?(state: S, data: Uint8Array): void;
  /** Sends a follower the entries it lacks, up to the in-flight limits. Returns whether anything was sent. */
  replicate(state: S, follower: P): boolean;
  /** Sends one follower an empty message, regardless of the in-flight limits. */
  sendHeartbeat(state: S, follower: P): void;
  /** Runs when the heartbeat timer fires: sends every follower its pending entries, or else an empty message. */
  heartbeat(state: S): void;
  /** Commits what a majority has stored. */
  maybeCommit(state: S): void;

  /** Drops the log up to `index`, which the snapshot holds. */
  compactLog(state: S, index: number): void;
  /** Builds the request that tells `target` to take over, or returns null if the target is not ready. */
  transferRequest(state: S, target: number): Q | null;
}
