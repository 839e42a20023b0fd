// The wire protocol between a replicated service and its clients: the RPC methods, and their replies.
// server/handlers.ts serves them. A reply is an array that begins with its status, and each `...At` constant names the
// positions of its fields.

/** The RPC methods of every service. The full name of a method is "<service>.<method>". */
export const Method = {
  /**
   * Takes `[token]`, and returns the id of a new session, its idle timeout in milliseconds, and whether the server
   * takes pipelined requests. It waits while the session limit is reached.
   */
  register: "Register",
  /**
   * Takes `RequestArgs`, and returns one `Result` per command. A pipelined request has one more argument: the sequence
   * number of the oldest command whose reply the client awaits.
   */
  request: "Request",
  /**
   * Takes `[queries, isLongPoll]`, and returns one result per query. `isLongPoll` is true for a query that may wait for
   * later commands. It is null for a plain read, which the server may turn into a long poll.
   */
  ask: "Ask",
  /** Takes `[session, token]`, and returns no results. The status is `expired` if the session does not exist. */
  endSession: "EndSession",
  /**
   * Asks for a server's versions, and returns a `VersionReport`. "Rules" is the protocol's name for the state machine
   * version. Any server answers the arguments `[]`. If the first argument, `isForLeader`, is true, only the leader
   * does.
   */
  rules: "Rules",
  /**
   * Takes `[]`, and returns the server's wall-clock time, or null if it has none. A leader
   * calls this on the other voters, so that one wrong clock cannot make a TTL expire early.
   */
  clock: "Clock",
} as const;

/** The status codes with which a replicated service replies to a client's request. */
export const Status = {
  ok: 0,
  /** This server is not the leader, and did nothing. The body is the id of the presumed leader, or null. */
  notLeader: 1,
  /** Nothing was done: the session does not exist, and never will again. */
  expired: 2,
  /** The outcome is unknown. The client can resend the same request to any server. */
  retry: 3,
  /** The state machine has stopped on this server; the body says why. Other servers may still work. */
  stopped: 4,
  /** Nothing was done, and no server would accept the request, because the log rejects its entry. The body says why. */
  refused: 5,
  /** Nothing was done, because some of the calls are not permitted. The client can resend the request without them. */
  denied: 6,
} as const;

/**
 * Says why one command or query of a request was denied. `index` is the position of the call in its request, and `why`
 * is the error message. `hasMap` says whether the service holds a shard map, by which the client can route.
 *
 * The two fields in between select the kind of denial:
 *
 *     isVersion        code             the call is denied because
 *     absent or false  absent           its caller lacks permission
 *     true             absent           it needs a higher version
 *     absent or false  an error code    it is not allowed for any caller
 *     an error code    absent           of a temporary condition; an earlier copy may have been applied
 */
export type Denial = readonly [
  index: number,
  why: string,
  isVersion?: boolean | string,
  code?: string,
  hasMap?: boolean,
];
export const DenialAt = { index: 0, why: 1, isVersion: 2, code: 3, hasMap: 4 } as const;

/**
 * The error code of a call that one of the program's own checks has failed: `isCommand`, `minRules` or the guard either
 * refused the call, or threw. It is sent as a temporary condition (see `Denial`), because a previous leader may have
 * run another version of the program, and applied an earlier copy of the call.
 */
export const HANDLER_FAILED = "HANDLER_FAILED";

/**
 * The reply of every method. `server` is the id of the replying server. A client's endpoints may be in any order, so it
 * needs these ids to map a leader hint to an endpoint.
 */
export type Reply =
  /**
   * A successful reply. `answers` is shorter than the request if the remaining results did not fit.
   *
   * In a reply to queries, `open` lists the indexes of those that are still unanswered. The client must resend them one
   * by one. A reply to commands has no such list, and uses the same position for a hint: `LEAVE` or `OTHERS_WRITE`.
   */
  | readonly [status: typeof Status.ok, server: number, answers: readonly unknown[], open?: readonly number[]]
  | readonly [status: typeof Status.notLeader, server: number, leader: number | null, why?: string]
  | readonly [status: typeof Status.expired | typeof Status.retry, server: number]
  | readonly [status: typeof Status.refused, server: number, why: string]
  | readonly [status: typeof Status.denied, server: number, denials: readonly Denial[]]
  /** `servers` holds the ids of all voters, so that the client can tell when a majority of them has stopped. */
  | readonly [status: typeof Status.stopped, server: number, why: string, servers: readonly number[]];

export const ReplyAt = { server: 1 } as const;
export const OkReplyAt = { server: 1, answers: 2, open: 3 } as const;
export const NotLeaderReplyAt = { server: 1, leader: 2, why: 3 } as const;
export const RefusedReplyAt = { server: 1, why: 2 } as const;
export const DeniedReplyAt = { server: 1, denials: 2 } as const;
export const StoppedReplyAt = { server: 1, why: 2, servers: 3 } as const;

// The hints in a reply to commands. They take the place of `open`, a list of indexes. So each is a list too, and holds
// a negative number, which no index can be.

/**
 * Asks the client to give up its session, because other clients are waiting for one. The client opens a new session for
 * its next command.
 */
export const LEAVE: readonly number[] = [-1];
/**
 * Tells the client that other sessions write too. A client that writes alone sends ever larger
 * requests. It should now return to the normal size, because the other sessions' writes wait behind its requests.
 */
export const OTHERS_WRITE: readonly number[] = [-2];
