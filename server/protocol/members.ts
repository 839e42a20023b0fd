// The RPC with which a client learns the members of a cluster from any node. The client keeps a long poll open, so that
// it learns of a change at once, and can still find the cluster after all its machines have been replaced.
//
// A change of members waits until the clients know the new addresses, so the node also tracks which list each client
// has (`PollObserver`). If the cluster is part of a sharded store, the change waits for the shard map too (`MapAck`).

import { crc32, type Clock } from "../../runtime/index.js";
import { makeService, type Caller, type Service } from "../../labrpc/internal.js";
import type { InstanceId } from "../../transport/index.js";
import type { Sighting } from "./split.js";
import { NODE_GROUP, type NodeAddress } from "../config/settings.js";
import { ParkedPolls } from "./parked-polls.js";

/** The service's name in the reserved group "node". */
export const MEMBERS_SERVICE = "Members";
export const MEMBERS_POLL = `${NODE_GROUP}/${MEMBERS_SERVICE}.Poll`;

/**
 * The service through which a group's leader learns that clients and the shard map have the addresses of new members;
 * see ../node/membership/announcements.ts.
 */
export const ANNOUNCEMENTS_SERVICE = "Announcements";

/**
 * The argument of the RPC `Receipt` of that service. A sharded store's map lists the addresses of each cluster in the
 * store. With this message, the map's leader tells one of those clusters which of its members' addresses are listed.
 */
export interface MapAck {
  /** The id of the sharded store. */
  readonly store: string;
  /** The key/value group within the cluster. */
  readonly group: string;
  /** The revision of the map, and the generation of the members that it was compared with. */
  readonly revision: number;
  readonly generation: number;
  /**
   * The members' addresses that the map lists. It is null if the map is not updated when the members change, for
   * example because it lists a load balancer instead.
   */
  readonly servers: readonly string[] | null;
}

export interface Member extends NodeAddress {
  /**
   * The id of this member's current process, from its handshakes, as the replying node last saw it, or "" if it has
   * seen none.
   */
  readonly bootId: string;
}

export interface Membership {
  /** Grows with each membership change, so that a client can ignore the list of a node that lags. */
  readonly generation: number;
  /** The members, sorted by id, with their advertised addresses. */
  readonly members: readonly Member[];
  /** The replying node's current view of its cluster, which may be newer than at the handshake. */
  readonly cluster: {
    /** The cluster's random id, or null if the node knows none. */
    readonly identity: string | null;
    /**
     * The id of the cluster's last restore from a backup, or null if there was none (instance.ts). A new node that no
     * cluster has admitted yet sends the wildcard `ANY_INSTANCE`.
     */
    readonly instanceId: InstanceId;
    readonly hasLeader: boolean;
    /** @internal The nodes of both sides, if the node has found its cluster split by a restore (split.ts). */
    readonly split?: readonly Sighting[];
  };
}

/**
 * Returns a checksum of a member list, so that a client can say which one it has. It leaves out `hasLeader`, so that an
 * election does not wake every long poll.
 */
export function digestOf({ generation, members, cluster }: Membership): number {
  return crc32(JSON.stringify([generation, members, cluster.identity, cluster.instanceId]));
}

/** The members as a node knows them. */
export interface MembershipSource {
  membership(): Membership;
  /** Calls `listener` when the list may have changed. Returns the function that unsubscribes it. */
  onMembership?(listener: () => void): () => void;
}

/** Tracks which list of members each client has. A client is identified by the remote address of its connection. */
export interface PollObserver {
  /**
   * Called when a poll arrives. Returns the members that the client is known to have, or undefined if that is unknown.
   * @param clientHas The members that the client has, if its poll shows that: it does if its digest is the current one.
   * @param extraMs How much longer than `POLL_MS` the node may hold this poll.
   */
  onPoll(address: string, clientHas: readonly Member[] | undefined, extraMs?: number): readonly Member[] | undefined;
  /** Called with the members that the node sends in reply to a poll. */
  onReply(address: string, members: readonly Member[]): void;
}

/** A node with few clients holds a `Poll` this long. */
export const POLL_MS = 2000;
/** With more clients, the time grows in proportion, so that the rate of polls stays level. */
const POLL_MS_PER_CLIENT = 6;
/** The longest time for which a node holds a poll. The second limit is for a client that says it has no RPC timeout. */
const MAX_TIMED_POLL_MS = 12_000;
const MAX_UNTIMED_POLL_MS = 60_000;

interface PolledNode {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly observer?: PollObserver;
  /** Returns the number of client connections. */
  readonly clients?: () => number;
}

function holdMsFor(clients: number, isUntimed: boolean): number {
  return Math.min(Math.max(POLL_MS, clients * POLL_MS_PER_CLIENT), isUntimed ? MAX_UNTIMED_POLL_MS : MAX_TIMED_POLL_MS);
}

/**
 * `List` answers at once. `Poll` is a long poll, which answers as soon as the list differs from the digest that the
 * client has sent, and when `signal` says that the node is closing. So even an idle client learns of a new member
 * before the old one is gone.
 */
export function makeMembersService(source: MembershipSource, node?: PolledNode): Service {
  const List = (): Membership => source.membership();
  if (node === undefined) return makeService(MEMBERS_SERVICE, { List });
  const { clock, signal, observer, clients } = node;
  const parked = new ParkedPolls(clock, signal, {
    digest: () => digestOf(List()),
    onChange: (listener) => source.onMembership?.(listener),
  });
  const Poll = (args: unknown, caller?: Caller): Membership | Promise<Membership> => {
    const current = List();
    const { address = "" } = caller ?? {};
    const [sentDigest, isUntimed] = Array.isArray(args) ? (args as unknown[]) : [];
    const currentDigest = digestOf(current);
    const holdMs = holdMsFor(clients?.() ?? 0, isUntimed === true);

    // Find out which list the client has. A matching digest proves to the observer that it has the current members.
    const clientMembers = observer?.onPoll(
      address,
      sentDigest === currentDigest ? current.members : undefined,
      holdMs - POLL_MS,
    );
    // A client that has no list from this connection yet sends no digest. Assume that it has this node's last reply to
    // a poll. If there was none, assume that it has the current members, from a call of `List`.
    const clientDigest = sentDigest ?? digestOf({ ...current, members: clientMembers ?? current.members });

    const reply = (): Membership => {
      const list = List();
      observer?.onReply(address, list.members);
      return list;
    };
    const mustReplyNow = currentDigest !== clientDigest || signal.aborted || caller?.canLongPoll?.() === false;
    if (mustReplyNow) return reply();

    // Park the poll until the list changes, or `holdMs` has passed.
    caller?.onParked?.();
    return new Promise((resolve) => parked.add(currentDigest, holdMs, () => resolve(reply())));
  };
  return makeService(MEMBERS_SERVICE, { List, Poll });
}
