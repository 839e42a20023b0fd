/** The methods that every service offers, behind its own name. */
export const Method = {
  /**
   * Takes `[token]`, answers with the number of the new session, and after how many idle
   * milliseconds it may be gone. Waits where there is no room for one.
   */
  register: "Register",
  /** Takes `RequestArgs`, answers with one `Answer` a command. */
  request: "Request",
  /** Takes `[questions, isAlone]`, answers with one answer a question. */
  ask: "Ask",
  /** Takes `[session, token]`, answers with nothing; "expired" where there is no such session any more. */
  endSession: "EndSession",
  /**
   * Takes `[]` from other servers, or `[true]` from a client, which only the leader answers. Answers with a `VersionReport`.
   */
  rules: "Rules",
} as const;

export const Status = {
  ok: 0,
  /** Nothing was done; the body is the number of the server to ask, or null. */
  notLeader: 1,
  /** Nothing was done: the session does not exist, and never will again. */
  expired: 2,
  /** Whether it was done is not known here; the same request can be sent again to any server. */
  retry: 3,
  /** The state machine has stopped on this server; the body says why. Others may still work. */
  stopped: 4,
  /** Nothing was done, and no server would do it: the log takes no such entry. The body says why. */
  refused: 5,
  /** Nothing was done: the caller may not send some of it. Without these parts the request can be sent again. */
  denied: 6,
} as const;

/** The position of a command or query that its caller may not send, and why. `isVersion`: it needs a higher version. */
export type Denial = readonly [place: number, why: string, isVersion?: boolean];

/**
 * The answer of every method. `server` is the number of the server that answers: a client's ends may stand in any order,
 * so it can follow a hint only once it knows which end leads to which number.
 */
export type Reply =
  /**
   * Fewer answers than were asked for: the rest did not fit. `open`: places of questions that must be asked alone, or LEAVE:
   * other clients wait for a session, so end this one and open another for the next command.
   */
  | readonly [status: typeof Status.ok, server: number, answers: readonly unknown[], open?: readonly number[]]
  | readonly [status: typeof Status.notLeader, server: number, leader: number | null]
  | readonly [status: typeof Status.expired | typeof Status.retry, server: number]
  | readonly [status: typeof Status.refused, server: number, why: string]
  | readonly [status: typeof Status.denied, server: number, denials: readonly Denial[]]
  | readonly [status: typeof Status.stopped, server: number, why: string, servers: readonly number[]];

/** In the place of `open` in the answer to commands. */
export const LEAVE: readonly number[] = [-1];
