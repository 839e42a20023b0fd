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
   * Takes `RequestArgs`, and returns one `Result` per command. A pipelined request has one more argument, which
   * release 0.5.0 rejects: the sequence number of the oldest command whose reply the client awaits.
   */
  request: "Request",
  /**
   * Takes `[queries, isLongPoll]`, and returns one result per query. `isLongPoll` has three values:
   * - true: a long poll, which may wait for later commands.
   * - false: a plain read, as clients up to release 0.6.0 send it.
   * - null: a plain read that the server may turn into a long poll. Later clients send this instead of false.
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
   * Takes `[]`, and returns the server's wall-clock time, or null if it has none. Leaders send it from cluster version
   * 3 on.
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
 * Says why one command or query of a request was denied.
 *
 * - `index`: the position of the call in its request.
 * - `why`: the error message.
 * - `isVersion`: despite its name, this field has two uses. True means that the call needs a higher version. A string
 *   is the error code of a temporary condition, and means that an earlier copy of the request may have been applied.
 * - `code`: the error code of a call that the service accepts from no caller.
 * - `hasMap`: whether the service holds a shard map, by which the client can route.
 *
 * A temporary condition cannot use `code`, because a client of release 0.2.0 would conclude that nothing was applied.
 * Such a client reports a string in `isVersion` as NOT_PERMITTED.
 */
export type Denial = readonly [
  index: number,
  why: string,
  isVersion?: boolean | string,
  code?: string,
  hasMap?: boolean,
];

/**
 * The error code of a call for which the program's `isCommand`, `minRules` or guard has refused or thrown. It is sent
 * as a temporary condition (see `Denial`), because a previous leader may have run another version of the program, and
 * applied an earlier copy of the call.
 */
export const HANDLER_FAILED = "HANDLER_FAILED";
export const DenialAt = { index: 0, why: 1, isVersion: 2, code: 3, hasMap: 4 } as const;

/**
 * The reply of every method. `server` is the id of the replying server. A client's endpoints may be in any order, so it
 * needs these ids to map a leader hint to an endpoint.
 */
export type Reply =
  /**
   * A successful reply. `answers` is shorter than the request if the remaining results did not fit.
   *
   * The meaning of `open` depends on the request. For queries, it lists the indexes of those that are still unanswered,
   * which the client must resend one by one. For commands, it is a hint to the client: `LEAVE` or `OTHERS_WRITE`.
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

/**
 * Sent as `open` in a reply to commands: other clients are waiting for a session, so the client should end its own and
 * open another for its next command.
 */
export const LEAVE: readonly number[] = [-1];
/**
 * Sent as `open` in a reply to commands: other sessions write too. A client that writes alone sends ever larger
 * requests. It should now return to the normal size, because the other sessions' writes wait behind its requests.
 * Clients before 0.12.0 ignore it.
 */
export const OTHERS_WRITE: readonly number[] = [-2];

/**
 * The leader's record of a request that it has proposed and not answered yet, by which it recognizes a retry. The
 * record is never sent.
 */
export interface InFlightRequest {
  readonly token: string;
  readonly firstSeq: number;
  readonly count: number;
  /** The number of cancelled commands in the request, which are sent as null. */
  readonly gaps: number;
  readonly reply: Promise<Reply>;
}
