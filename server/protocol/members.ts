// The RPC with which a client learns the members of a cluster from any node.

import { makeService, type Caller, type Service } from "../../labrpc/internal.js";
import { onAbort, type Clock } from "../../runtime/index.js";
import type { NodeAddress } from "../config/settings.js";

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

/** A node holds a `Poll` this long. */
const POLL_MS = 2000;

/**
 * `List` answers at once. `Poll` is a long poll for the same list, which `signal` ends early when the node begins to close. So
 * even an idle client that knows only a removed node learns the others from it.
 */
export function makeMembersService(
  source: { membership(): Membership },
  node?: { readonly clock: Clock; readonly signal: AbortSignal },
): Service {
  const List = (): Membership => source.membership();
  if (node === undefined) return makeService(MEMBERS_SERVICE, { List });
  const { clock, signal } = node;
  const Poll = (_: unknown, caller?: Caller): Membership | Promise<Membership> => {
    if (signal.aborted || caller?.canLongPoll?.() === false) return List();
    caller?.onParked?.();
    return new Promise((resolve) => {
      const answer = (): void => {
        clock.clearTimeout(timer);
        removeListener();
        resolve(List());
      };
      const timer = clock.setTimeout(answer, POLL_MS);
      const removeListener = onAbort(signal, answer);
    });
  };
  return makeService(MEMBERS_SERVICE, { List, Poll });
}
