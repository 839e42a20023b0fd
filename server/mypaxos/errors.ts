// The errors of `PaxosNode` and `PaxosClient`, the API in which a callback receives each committed item.

import { errorWithCode, KvraftError } from "../../runtime/index.js";

/** The node has no such group; the message lists the groups that it has. Nothing was proposed. Code `UNKNOWN_GROUP`. */
export class UnknownGroupError extends KvraftError {
  static override kvraftName = "UnknownGroupError";
  readonly group: number;
  constructor(group: number, cause: Error) {
    super("UNKNOWN_GROUP", `there is no group ${group}: ${cause.message}`, { cause });
    this.group = group;
  }
}

/**
 * A group has stopped because its callback failed on a majority of nodes; other groups still work. The message ends
 * with the error from one node. Code `GROUP_STOPPED`.
 */
export class GroupStoppedError extends KvraftError {
  static override kvraftName = "GroupStoppedError";
  readonly group: number;
  /** The caller's items may have been applied, because the callback may have failed on that very batch. */
  override maybeApplied = true;

  constructor(group: number, cause: Error | string) {
    const why = typeof cause === "string" ? cause : cause.message;
    super("GROUP_STOPPED", `fix the callback of group ${group} and restart the nodes: ${why}`, { cause });
    this.group = group;
  }
}

/** An item was submitted before the client had the address of any node. Code `NO_ADDRESS`. */
export class NoAddressError extends KvraftError {
  static override kvraftName = "NoAddressError";

  constructor() {
    super("NO_ADDRESS", "this client knows no node; call setRemoteAddress(host, port), or give it nodes");
  }
}

/** The client was closed before the call started or completed. Code `CLOSED`. */
export class ClientClosedError extends KvraftError {
  static override kvraftName = "ClientClosedError";

  constructor(message: string, maybeApplied: boolean) {
    super("CLOSED", message);
    this.maybeApplied = maybeApplied;
  }
}

/**
 * The callback of a group threw, or returned an invalid result. This error is the `cause` of the StateMachineError that
 * stops the group on this node, and its own `cause` is what the callback threw. Code `CALLBACK_FAILED`.
 */
export class CallbackError extends errorWithCode("CALLBACK_FAILED") {
  static kvraftName = "CallbackError";
}
