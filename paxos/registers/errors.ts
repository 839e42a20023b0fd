// The errors of the single-decree Paxos registers: of `PaxosKV`, `Proposer` and the acceptors.

import { KvraftError } from "../../runtime/index.js";

/** `trim` dropped the version, which can never be decided again. Code `TRIMMED`. Use versions of at least `below`. */
export class TrimmedError extends KvraftError {
  static override kvraftName = "TrimmedError";

  /** The lowest version of the key that is left. */
  readonly below: number;

  constructor(register: string, below: number, maybeApplied: boolean) {
    super("TRIMMED", `${register} was trimmed; the lowest version that is kept is ${below}`);
    this.below = below;
    this.maybeApplied = maybeApplied;
  }
}

/**
 * Too many acceptors returned an error for the others to form a quorum, and a retry would not help. Code
 * `QUORUM_FAILED`; `cause` is the first of their errors.
 */
export class QuorumFailedError extends KvraftError {
  static override kvraftName = "QuorumFailedError";

  constructor(errors: readonly Error[], acceptors: number, maybeApplied: boolean) {
    const [cause] = errors;
    super(
      "QUORUM_FAILED",
      `${errors.length} of ${acceptors} acceptors answered with an error, so there is no quorum: ${cause?.message}`,
      { cause },
    );
    this.maybeApplied = maybeApplied;
  }
}

/** An acceptor's storage failed, so it has stopped serving. `cause` is the storage error. Code `STORAGE_FAILED`. */
export class AcceptorFailedError extends KvraftError {
  static override kvraftName = "AcceptorFailedError";

  constructor(cause: Error) {
    super(
      "STORAGE_FAILED",
      `this acceptor stopped: its storage failed (${cause.message}); repair it and restart the acceptor`,
      {
        cause,
      },
    );
  }
}
