// An operator's request to change the members, and the error with which the cluster refuses one.

import { KvraftError } from "../../runtime/index.js";
import type { NodeAddress } from "../config/settings.js";

export const REFUSALS = [
  "NO_SUCH_MEMBER",
  "MEMBER_EXISTS",
  "TOO_MANY_MEMBERS",
  "NO_MAJORITY",
  "NODE_UNREACHABLE",
  "NODE_MISMATCH",
  "NODE_NOT_JOINING",
  "NODE_TOO_SMALL",
  "SUPERSEDED",
] as const;

/**
 * The cluster refused a change of members, and nothing was changed. The code says why: `NO_SUCH_MEMBER`,
 * `MEMBER_EXISTS`, `TOO_MANY_MEMBERS`, `NO_MAJORITY`, `NODE_UNREACHABLE`, `NODE_MISMATCH`, `NODE_NOT_JOINING` or
 * `NODE_TOO_SMALL`. With the code `SUPERSEDED`, the change was accepted, but a later one undid it before it had
 * finished.
 */
export class MemberChangeError extends KvraftError {
  static override kvraftName = "MemberChangeError";

  /** @internal */
  // eslint-disable-next-line no-useless-constructor -- it narrows the code
  constructor(code: (typeof REFUSALS)[number], message: string) {
    super(code, message);
  }
}

/** A change as it is sent to the leader of the system group. */
export interface MemberRequest {
  /** The member that leaves or is replaced. */
  readonly remove: number | null;
  /** The node to add. In a replacement, null means the node that now runs at the address of `remove`. */
  readonly add: NodeAddress | null;
  readonly kind: "add" | "learner" | "remove" | "replace";
  readonly dryRun: boolean;
}
