import { decode, DecodeError, errorWithCode, KvraftError } from "../runtime/index.js";

/**
 * A protocol violation: a wrong length, an unknown frame kind, undecodable bytes or a stalled frame. Only the affected
 * connection is closed. Code `BAD_FRAME`.
 */
export class FrameError extends errorWithCode("BAD_FRAME") {
  static kvraftName = "FrameError";
}

/**
 * Decodes a value received from the remote side. @throws FrameError with the message `wrong` if the bytes are
 * malformed.
 */
export function decodeSent(bytes: Uint8Array, wrong: string): unknown {
  try {
    return decode(bytes);
  } catch (cause) {
    if (cause instanceof DecodeError) throw new FrameError(wrong, { cause });
    throw cause;
  }
}

/** The reason why a handshake was refused. */
export type RefusalReason = "version" | "cluster" | "role" | "node" | "engine" | "auth" | "busy";

/**
 * One side refused the handshake; both sides get the same reason and message. Code `REFUSED`. `reason` says what to
 * change: the version, cluster id, role, node id, engine, or the secret or certificate. "busy" means retry later.
 */
export class RefusedError extends KvraftError {
  static override kvraftName = "RefusedError";
  readonly reason: RefusalReason;
  /** It is `OTHER_IDENTITY` if the reason is "cluster" because the random identities of the two clusters differ. */
  declare readonly detail?: "OTHER_IDENTITY";

  constructor(reason: RefusalReason, message: string, detail?: "OTHER_IDENTITY") {
    super("REFUSED", message);
    this.reason = reason;
    if (detail !== undefined) this.detail = detail;
  }
}

/** The server would be reachable from other machines without authentication. Code `UNSAFE_BIND`. */
export class UnsafeBindError extends KvraftError {
  static override kvraftName = "UnsafeBindError";

  constructor(host: string) {
    super(
      "UNSAFE_BIND",
      `binding to "${host}" without authentication would let everyone on the network read and write; ` +
        "set tls or secret, bind to 127.0.0.1, or set allowUnauthenticated: true",
    );
  }
}

/** The address could not be bound; `cause` is the system's error. Code `LISTEN_FAILED`. */
export class ListenError extends KvraftError {
  static override kvraftName = "ListenError";

  constructor(host: string, port: number, cause: NodeJS.ErrnoException) {
    const advice =
      cause.code === "EADDRINUSE"
        ? "another process uses it; stop that one or choose another port"
        : cause.code === "EACCES"
          ? "ports below 1024 need privileges; choose a higher one"
          : "is it an address of this machine?";
    super("LISTEN_FAILED", `cannot listen on ${host}:${port} (${cause.code ?? cause.message}): ${advice}`, { cause });
  }
}

/** A connection could not be made, or was lost. `cause` is the system error, if any. Code `DISCONNECTED`. */
export class DisconnectedError extends errorWithCode("DISCONNECTED") {
  static kvraftName = "DisconnectedError";
}

export const authorityWithdrawn = (): Error =>
  new DisconnectedError("the authority of the other side's certificate was withdrawn");

/** Whether another node than the expected one, or a node of another cluster, has answered. */
export function isWrongServer(error: Error): boolean {
  return error instanceof RefusedError && (error.reason === "node" || error.reason === "cluster");
}
