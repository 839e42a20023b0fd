import { KvraftError } from "../runtime/index.js";

/**
 * This server is not the leader, or lost leadership during the call. Code `NOT_LEADER`. Retry at `leader` if it is set.
 */
export class NotLeaderError extends KvraftError {
  static override kvraftName = "NotLeaderError";
  readonly leader: number | null;

  constructor(leader: number | null) {
    super(
      "NOT_LEADER",
      leader === null
        ? "this server is not the leader; no leader is known"
        : `this server is not the leader; try server ${leader}`,
    );
    this.leader = leader;
  }
}

/** A leadership transfer did not complete, and this server may still be the leader. Code `TRANSFER_FAILED`. */
export class TransferError extends KvraftError {
  static override kvraftName = "TransferError";

  constructor(message: string) {
    super("TRANSFER_FAILED", message);
  }
}

/** The server was killed. Code `KILLED`. */
export class KilledError extends KvraftError {
  static override kvraftName = "KilledError";

  constructor(id: number) {
    super("KILLED", `server ${id} was killed; start a new one from its storage`);
  }
}

/** A write to storage failed, and the server stopped; `cause` says why. Code `STORAGE_FAILED`. */
export class StorageFailedError extends KvraftError {
  static override kvraftName = "StorageFailedError";

  constructor(id: number, cause: Error) {
    super(
      "STORAGE_FAILED",
      `server ${id} stopped: its storage failed (${cause.message}); fix the cause and restart it`,
      {
        cause,
      },
    );
  }
}
