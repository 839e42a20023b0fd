// Interprets the failures of a request, for the batchers of both commands and queries.

import { EncodeError, KvraftError } from "../../runtime/index.js";
import { RemoteError } from "../../labrpc/internal.js";
import { fail, type Call } from "./call.js";
import { NotPermittedError, VersionError } from "../errors.js";
import { DenialAt, HANDLER_FAILED, type Denial } from "../messages.js";

/**
 * Fails the calls that the server denied. `isResend` means that an earlier copy may have been applied while the caller
 * still had permission.
 */
export function deny(calls: readonly Call[], denials: readonly Denial[], isResend: boolean): void {
  for (const denial of denials) {
    const error = errorOf(denial);
    // A denial with a `code` is permanent: no caller may ever make such a call, so no earlier copy was applied.
    const isPermanent = denial[DenialAt.code] !== undefined;
    error.maybeApplied = isResend && !isPermanent;
    fail(calls[denial[DenialAt.index]] as Call, error);
  }
}

/** Returns the error for a denial. `Denial` in messages.ts has a table of the four kinds. */
function errorOf([, why, isVersion, permanentCode]: Denial): KvraftError {
  // The code of a temporary condition is sent in the field `isVersion`.
  const temporaryCode = typeof isVersion === "string" ? isVersion : undefined;
  const code = temporaryCode ?? permanentCode;

  if (code === HANDLER_FAILED) return new RemoteError(code, why);
  if (code !== undefined) return new KvraftError(code, why);
  return isVersion === true ? new VersionError(why) : new NotPermittedError(why);
}

/** Returns whether a single call of a batch may have caused this error. */
export function mayBeCausedByOneCall(error: unknown): error is KvraftError {
  if (error instanceof EncodeError) return true;
  return isReplyTooLarge(error) || (error instanceof RemoteError && error.code === HANDLER_FAILED);
}

/** Returns whether the error means that the results do not fit into one message. */
export function isReplyTooLarge(error: unknown): error is RemoteError {
  return error instanceof RemoteError && error.code === "BAD_REPLY";
}
