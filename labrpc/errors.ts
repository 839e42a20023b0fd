import { KvraftError } from "../runtime/index.js";

/** The reason why the remote side could not serve an RPC. */
export type RemoteErrorCode = "BAD_METHOD" | "UNKNOWN_SERVICE" | "UNKNOWN_METHOD" | "HANDLER_FAILED" | "BAD_REPLY";

/**
 * An RPC failed because of a programming error. Codes: `BAD_METHOD` (the name is not "Service.Method"),
 * `UNKNOWN_SERVICE` and `UNKNOWN_METHOD` (the message lists the known names), `HANDLER_FAILED` (the handler threw
 * `cause`), and `BAD_REPLY` (the handler returned nothing, or a value that cannot be encoded).
 */
export class RemoteError extends KvraftError {
  // Identifies the class for `instanceof`, even after bundling or across two copies of this package.
  static override kvraftName = "RemoteError";

  declare readonly code: RemoteErrorCode;
  /**
   * The known names, if the service or method was unknown. It is always empty over TCP, which sends only code and
   * message.
   */
  readonly candidates: readonly string[];

  constructor(
    code: RemoteErrorCode,
    message: string,
    options: { cause?: unknown; candidates?: readonly string[] } = {},
  ) {
    const { candidates = [], ...rest } = options;
    super(code, message, rest);
    this.candidates = candidates;
  }
}
