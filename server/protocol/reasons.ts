// Classifies the reasons that a node reports by their wording.
//
// Prefer an error code. The reasons below have none on the wire, because released nodes send only their
// text. Released clients match that text too, so its wording is a part of the protocol: keep it, and give any new
// reason a code.

import { FILES_ARE_GONE } from "../../storage/index.js";
import { LAST_COPY } from "./status.js";

const WORDINGS = {
  /** A node was silent, as a paused or overloaded one is. */
  silent: [
    "does not answer",
    "did not reply",
    "no answer within",
    "no connection within",
    "no handshake within",
    "was silent",
  ],
  /** A node refuses connections, as one does that is down. */
  unconnected: ["cannot connect"],
  /** A later request has replaced a transfer of leadership. */
  superseded: ["superseded"],
  /** Files were deleted under a running node. */
  filesGone: [FILES_ARE_GONE],
  /** So many nodes have lost their files that only memory may hold the data. */
  lastCopy: [LAST_COPY],
} as const;

/** Returns whether a message from another node, or about one, gives this reason. */
export function hasReason(text: string | null, reason: keyof typeof WORDINGS): boolean {
  return text !== null && WORDINGS[reason].some((wording) => text.includes(wording));
}
