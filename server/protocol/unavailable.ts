import { errorOf } from "../../runtime/index.js";

/** No node of the cluster could be reached, or there is no leader. Code `UNAVAILABLE`. */
export class UnavailableError extends errorOf("UNAVAILABLE") {
  static kvraftName = "UnavailableError";
}

/**
 * Whether a text says that a node was silent, as a paused or overloaded one is. A node that is down refuses
 * connections. It goes by the text, because earlier releases send nothing else.
 */
export function isSilence(trouble: string): boolean {
  return /does not answer|did not reply|no (answer|connection|handshake) within|was silent/.test(trouble);
}
