// The RPC with which a client learns the members of a cluster from any node.

import { crc32 } from "node:zlib";

import { makeService, type Caller, type Service } from "../../labrpc/internal.js";
import { onAbort, type Clock } from "../../runtime/index.js";
import type { InstanceId } from "../../transport/index.js";
import type { NodeAddress } from "../config/settings.js";

/** The service's name in the reserved group "node". */
export const MEMBERS_SERVICE = "Members";

/** The service with which nodes and a shard map's leader say who knows the members; see membership/announcements.ts. */
export const ANNOUNCEMENTS_SERVICE = "Announcements";

/** Tells a shard group's cluster which of its members the shard map has. */
export interface MapReceipt {
  /** The id of the sharded store. */
  readonly store: string;
  /** The key/value group within the cluster. */
  readonly group: string;
  /** The revision of the map, and the generation of the members that it was compared with. */
  readonly revision: number;
  readonly generation: number;
  /** The addresses of the members that the map has, or null if the map does not follow the members. */
  readonly servers: readonly string[] | null;
}

export interface Member extends NodeAddress {
  /** The boot id in this member's handshakes, as the replying node last saw it, or "" if it has seen none. */
  readonly bootId: string;
}

export interface Membership {
  /** Grows with each membership change, so that a client can ignore the list of a node that lags. */
  readonly generation: number;
  /** The members, sorted by id, with their advertised addresses. */
  readonly members: readonly Member[];
  /** The replying node's current view of its cluster, which may be newer than at the handshake. Release 0.2.0 omits it. */
  readonly cluster?: {
    readonly identity: string | null;
    /** It is `ANY_INSTANCE` while the node is empty. */
    readonly instanceId: InstanceId;
    readonly hasLeader: boolean;
  };
}

/** Sums up a list, so that a client can say which one it has. It leaves out `hasLeader`, because an election is no news. */
export function digestOf({ generation, members, cluster }: Membership): number {
  return crc32(JSON.stringify([generation, members, cluster?.identity, cluster?.instanceId]));
}

/** The members as a node knows them. */
export interface MembershipSource {
  membership(): Membership;
  /** Calls `listener` when the list may have changed. Returns the function that unsubscribes it. */
  onMembership?(listener: () => void): () => void;
}

/** Sees the polls of each client, which it knows by the remote address of the connection. */
export interface PollObserver {
  onPoll(address: string, proven: readonly Member[] | undefined): readonly Member[] | undefined;
  onReply(address: string, members: readonly Member[]): void;
}

/** A node holds a `Poll` this long. */
const POLL_MS = 2000;

/**
 * `List` answers at once. `Poll` is a long poll, which answers as soon as the list differs from the digest that the client has sent,
 * and when `signal` says that the node is closing. So even an idle client learns of a new member before the old one is gone.
 */
export function makeMembersService(
  source: MembershipSource,
  node?: { readonly clock: Clock; readonly signal: AbortSignal; readonly observer?: PollObserver },
): Service {
  const List = (): Membership => source.membership();
  if (node === undefined) return makeService(MEMBERS_SERVICE, { List });
  const { clock, signal, observer } = node;
  const Poll = (args: unknown, caller?: Caller): Membership | Promise<Membership> => {
    const current = List();
    const { address = "" } = caller ?? {};
    const [sent] = Array.isArray(args) ? (args as unknown[]) : [];
    const acknowledged = observer?.onPoll(address, sent === digestOf(current) ? current.members : undefined);
    // A client of 0.2.0 sends no digest. It has this node's last reply, or else has just asked for the list.
    const known = sent ?? digestOf({ ...current, members: acknowledged ?? current.members });
    const reply = (): Membership => {
      const list = List();
      observer?.onReply(address, list.members);
      return list;
    };
    const hasChanged = (): boolean => digestOf(List()) !== known;
    if (hasChanged() || signal.aborted || caller?.canLongPoll?.() === false) return reply();
    caller?.onParked?.();
    return new Promise((resolve) => {
      const answer = (): void => {
        clock.clearTimeout(timer);
        removeListener();
        unsubscribe?.();
        resolve(reply());
      };
      const timer = clock.setTimeout(answer, POLL_MS);
      const removeListener = onAbort(signal, answer);
      const unsubscribe = source.onMembership?.(() => {
        if (hasChanged()) answer();
      });
    });
  };
  return makeService(MEMBERS_SERVICE, { List, Poll });
}
