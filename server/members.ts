// The RPC with which a client learns the members of a cluster from any node.

import { makeService, type Service } from "../labrpc/internal.js";
import type { NodeAddress } from "./settings.js";

/** The service's name in the reserved group "node". */
export const MEMBERS_SERVICE = "Members";

export interface Member extends NodeAddress {
  /** The boot id in this member's handshakes, as the replying node last saw it, or "" if it has seen none. */
  readonly bootId: string;
}

export interface Membership {
  /** Grows with each membership change, so that a client can ignore the list of a node that lags. */
  readonly generation: number;
  /** The members, sorted by id, with their advertised addresses. */
  readonly members: readonly Member[];
}

export function makeMembersService(source: { membership(): Membership }): Service {
  return makeService(MEMBERS_SERVICE, { List: (): Membership => source.membership() });
}
