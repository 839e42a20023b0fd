// Tells whether a service has stopped answering a client. An operation that times out uses this to decide whether its
// error should blame the servers.
//
// A result is *due* while a healthy service would return it without delay. For an ordinary request that is as soon as
// it is sent. For a long poll it is only after an attempt has failed. Any result of the same kind ends the wait.

/** Servers may answer queries while they cannot commit commands, so each kind can stall alone. */
export type RequestKind = "command" | "query";

interface Due {
  /** Since when a result has been due, or Infinity if none is. */
  sinceMs: number;
  /** The index of the endpoint that was tried last. */
  end: number;
  /** Whether the client has stopped retrying the request, because all of its calls were cancelled. */
  isGivenUp: boolean;
}

export class StallDetector {
  readonly #due: Record<RequestKind, Due> = {
    command: { sinceMs: Infinity, end: 0, isGivenUp: false },
    query: { sinceMs: Infinity, end: 0, isGivenUp: false },
  };

  onResultDue(kind: RequestKind, end: number, nowMs: number): void {
    const due = this.#due[kind];
    due.sinceMs = Math.min(due.sinceMs, nowMs);
    due.end = end;
    due.isGivenUp = false;
  }

  onGivenUp(kind: RequestKind): void {
    this.#due[kind].isGivenUp = true;
  }

  onResult(kind: RequestKind): void {
    this.#due[kind].sinceMs = Infinity;

    // Suppose that a command was given up, and the client sends only queries from then on. No command's result would
    // ever end the stall, so a query's result does. The same holds the other way round.
    const other = this.#due[kind === "command" ? "query" : "command"];
    if (other.isGivenUp) other.sinceMs = Infinity;
  }

  /** Since when a result of either kind has been due, or Infinity if none is. */
  get dueSinceMs(): number {
    return Math.min(this.#due.command.sinceMs, this.#due.query.sinceMs);
  }

  /** Returns since when a result has been due from this endpoint, or undefined if none is. */
  owedSinceMsBy(end: number): number | undefined {
    return Object.values(this.#due).find((due) => due.end === end && due.sinceMs < Infinity)?.sinceMs;
  }
}
