import { errorWithCode, KvraftError } from "../runtime/index.js";

/**
 * The server that accepted a command lost its leadership before it applied the command. Code `LEADERSHIP_LOST`. Clients
 * retry with the same sequence number, so the command is applied once.
 */
export class LeadershipLostError extends KvraftError {
  static override kvraftName = "LeadershipLostError";

  /**
   * True if a later leader may still commit the command, or a snapshot that this server installed may include it. False
   * if another command was committed at its index, so that it is never applied.
   */
  override maybeApplied: boolean;

  constructor(message: string, maybeApplied: boolean) {
    super("LEADERSHIP_LOST", message);
    this.maybeApplied = maybeApplied;
  }
}

/**
 * Backpressure: too many bytes are waiting to be committed, because the disk of this server, or those of a majority,
 * are too slow. Nothing was proposed. Code `OVERLOADED`. Clients retry automatically.
 */
export class OverloadedError extends KvraftError {
  static override kvraftName = "OverloadedError";

  constructor(pendingBytes: number, maxBytes: number) {
    super(
      "OVERLOADED",
      `${pendingBytes} bytes of commands are waiting to be committed (limit: ${maxBytes}); nothing was proposed, ` +
        `try again later`,
    );
  }
}

/**
 * The server, node or client was stopped while a call was pending, so the call's outcome is unknown. Code `STOPPED`.
 */
export class StoppedError extends KvraftError {
  static override kvraftName = "StoppedError";

  override maybeApplied = true;

  constructor(message: string) {
    super("STOPPED", message);
  }
}

/**
 * The state machine threw in apply, snapshot or restore, so its server has stopped for good. Otherwise the replica
 * would diverge, or its log would grow without bound. Code `STATE_MACHINE`; `cause` is the thrown value. A client
 * throws this error once it has happened on a majority of the servers.
 */
export class StateMachineError extends KvraftError {
  static override kvraftName = "StateMachineError";

  /** The command may be in the log despite this server's failure, and other servers may apply it. */
  override maybeApplied = true;

  constructor(message: string, cause?: unknown) {
    super("STATE_MACHINE", message, cause === undefined ? {} : { cause });
  }
}

// The next two errors take only a message and have no fields of their own, so `errorWithCode` supplies their
// constructor.

/** The user lacks permission for the call, and nothing was done. Code `NOT_PERMITTED`. */
export class NotPermittedError extends errorWithCode("NOT_PERMITTED") {
  static kvraftName = "NotPermittedError";
}

/**
 * The call needs a higher cluster or state machine version than is in force. Nothing was done. Code `VERSION_TOO_LOW`.
 */
export class VersionError extends errorWithCode("VERSION_TOO_LOW") {
  static kvraftName = "VersionError";
}

/**
 * The client's session has expired, and with it the record of which commands were applied. Code `SESSION_EXPIRED`. Read
 * the state to find out whether this call took effect. Later calls open a new session.
 */
export class SessionExpiredError extends KvraftError {
  static override kvraftName = "SessionExpiredError";

  /** The command may already have been applied, but it cannot be applied later. */
  override maybeApplied = true;

  constructor() {
    const advice =
      "read to find out whether this write was applied, and in a cluster raise maxSessions if more clients write at once";
    super("SESSION_EXPIRED", `this client's session has expired: ${advice}`);
  }
}

/**
 * The state machine applied the command, but its result is lost: it is not plain data, so it cannot be
 * encoded into a reply. Code `BAD_REPLY`.
 */
export class LostResultError extends KvraftError {
  static override kvraftName = "LostResultError";

  override maybeApplied = true;

  constructor();
  /** @internal `why` is the server's explanation. It already says how to fix the problem, so no advice is added. */
  constructor(why: string | undefined);
  constructor(why?: string) {
    const ending = typeof why === "string" ? `: ${why}` : "; return plain data from apply()";
    super("BAD_REPLY", `the command was applied, but its result cannot be encoded${ending}`);
  }
}

/** The client was closed before this call was made. Code `CLOSED`. */
export class ClosedError extends KvraftError {
  static override kvraftName = "ClosedError";

  constructor() {
    super("CLOSED", "this client is closed; create a new one");
  }
}
