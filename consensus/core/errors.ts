import { KvraftError } from "../../runtime/index.js";

/** A well-formed message that no correct server sends. It was rejected. Code `REFUSED_MESSAGE`. */
export class RefusedMessageError extends KvraftError {
  constructor(message: string) {
    super("REFUSED_MESSAGE", message);
  }
}

/** A malformed message. It was rejected. Code `BAD_MESSAGE`. */
export class BadMessageError extends KvraftError {
  constructor(message: string) {
    super("BAD_MESSAGE", message);
  }
}
