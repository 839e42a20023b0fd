import { errorWithCode, KvraftError } from "../../runtime/index.js";

/** A well-formed message that no correct server sends. It was rejected. Code `REFUSED_MESSAGE`. */
export class RefusedMessageError extends errorWithCode("REFUSED_MESSAGE") {
  static kvraftName = "RefusedMessageError";
}

/** A malformed message. It was rejected. Code `BAD_MESSAGE`. */
export class BadMessageError extends errorWithCode("BAD_MESSAGE") {
  static kvraftName = "BadMessageError";
}

/** The leader cannot change the members at this moment, and nothing was changed. Code `MEMBERS_BUSY`. Try again. */
export class MembersBusyError extends KvraftError {
  static override kvraftName = "MembersBusyError";

  constructor(reason: string) {
    super("MEMBERS_BUSY", `the members cannot change yet, because ${reason}; try again`);
  }
}
