import { errorOf, KvraftError } from "../runtime/index.js";

/**
 * The server that took a command lost its leadership before it applied the command. Code `LEADERSHIP_LOST`. Clients send it
 * again under the same number, so it is applied once.
 */
export class LeadershipLostError extends KvraftError {
  /**
   * `true`: a later leader may still commit the command, or this server got its effect within a snapshot.
   * `false`: another command was committed in its place, so it never happens.
   */
  override maybeApplied: boolean;

  constructor(message: string, maybeApplied: boolean) {
    super("LEADERSHIP_LOST", message);
    this.maybeApplied = maybeApplied;
  }
}

/**
 * Too many bytes wait to be committed: the disk of this server, or those of a majority, cannot keep up. Nothing was proposed.
 * Code `OVERLOADED`. Clients try again by themselves.
 */
export class OverloadedError extends KvraftError {
  constructor(pendingBytes: number, maxBytes: number) {
    super(
      "OVERLOADED",
      `${pendingBytes} bytes of commands wait to be committed, and no more than ${maxBytes} may; nothing was proposed, ` +
        `try again later`,
    );
  }
}

/** The server, node or client was stopped while a call waited; nobody knows whether it was or will be applied. Code `STOPPED`. */
export class StoppedError extends KvraftError {
  override maybeApplied = true;

  constructor(message: string) {
    super("STOPPED", message);
  }
}

/**
 * The state machine threw in apply, snapshot or restore, so its server stopped for good: otherwise it would drift away from
 * the others, or its log would grow without end. Code `STATE_MACHINE`; `cause` is what was thrown. A client throws it once
 * this has happened on a majority of the servers.
 */
export class StateMachineError extends KvraftError {
  /** The command may be in the log, and other servers may apply it. */
  override maybeApplied = true;

  constructor(message: string, cause?: unknown) {
    super("STATE_MACHINE", message, cause === undefined ? {} : { cause });
  }
}

/** This user may not do that, and nothing was done. Code `NOT_PERMITTED`. */
export class NotPermittedError extends errorOf("NOT_PERMITTED") {}

/** The call needs a higher cluster or state machine version than is in force. Nothing was done. Code `VERSION_TOO_LOW`. */
export class VersionError extends errorOf("VERSION_TOO_LOW") {}

/**
 * The servers have forgotten this client, and with it which of its commands were applied. Code `SESSION_EXPIRED`. Read to
 * find out what this call did; later calls work.
 */
export class SessionExpiredError extends KvraftError {
  /** It may have happened, but it does not happen later. */
  override maybeApplied = true;

  constructor() {
    const what = "read to find out whether this write was applied; more clients than maxSessions are writing";
    super("SESSION_EXPIRED", `this client's session has expired: ${what}`);
  }
}

/** The state machine applied the command, but its answer is no plain data and cannot be carried. Code `BAD_REPLY`. */
export class LostAnswerError extends KvraftError {
  override maybeApplied = true;

  constructor() {
    super("BAD_REPLY", "the command was applied, but its answer cannot be carried; let apply() return plain data");
  }
}

/** The client was closed before this call was made. Code `CLOSED`. */
export class ClosedError extends KvraftError {
  constructor() {
    super("CLOSED", "this client is closed; make another one");
  }
}
