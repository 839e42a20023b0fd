// A node's standing is its report about itself and the members, which peers request by RPC. This file has that type,
// and the functions with which the asking node concludes whether it is a member itself. A node that waits to be added
// has no log to read, and a removed node never gets the entry that removes it, so both have to ask.
//
// A member list names each node by its id and its incarnation, which is the random id of its data directory. The list's
// generation counts the changes of members.

import type { Member, MemberList } from "../../consensus/index.js";

/** The service, in the reserved group "node", that only peers may call. */
export const JOINING_SERVICE = "Joining";

/** A node's capacity, for all its groups together. A figure is Infinity if there is no limit, or none is known. */
export interface Capacity {
  readonly stateBytes: number;
  /** How much of the state may lie on V8's heap. Default: all of it. */
  readonly heapBytes?: number;
  readonly historyBytes: number;
  readonly freeDiskBytes: number;
}

/** In these fields, "the node" is the one that replies, and "the caller" is the one that has asked. */
export interface Standing {
  /** The incarnation of the node's data directory, or "" if it has none. */
  readonly incarnation: string;
  /** The id of the cluster's last restore from a backup, or null if there was none (instance.ts). */
  readonly instanceId: string | null;
  /** The random id of the node's cluster, or of the one that it waits to join. */
  readonly clusterIdentity: string | null;
  /** The address that the node's own configuration gives it. */
  readonly address: string;
  /**
   * The address at which the node calls the member with the caller's id, or null if no committed member has that id.
   */
  readonly callsAt: string | null;
  /** Whether the node leads a group. */
  readonly isLeading: boolean;
  /** Whether the node knows a leader of some group. */
  readonly hasLeader: boolean;
  /** Whether it has known one since its process started. */
  readonly hasKnownLeader: boolean;
  /** The floor of the latest restore that the node has outlived, or 0; see ../node/joining/succession.ts. */
  readonly outlivedFloor: number;
  /** Whether the node may take part in consensus with its data directory. */
  readonly isAdmitted: boolean;
  /** Whether the node is not admitted, and was started to be added: with `join` or `replaceLostData`. */
  readonly isWaiting: boolean;
  /** Present while the node `isWaiting`. */
  readonly capacity?: Capacity;
  /** The size of the node's heap, and the memory that it may use, if its runtime knows them. */
  readonly memory?: { readonly heapBytes: number; readonly memoryBytes: number };
  /** Whether the node became a member by being added, and not by bootstrapping. */
  readonly hasJoined: boolean;
  /** The incarnation under which the node knows the caller, from their first meeting, or null if they have not met. */
  readonly known: string | null;
  /** The committed and the latest members of each of its groups. */
  readonly lists: readonly MemberList[];
  readonly desired: MemberList | null;
}

/** A node's id and incarnation. */
export type Self = Pick<Member, "id" | "incarnation">;

/** Returns the list with the highest generation, and the later one among equals. */
export function newestOf(lists: readonly MemberList[]): MemberList {
  const none: MemberList = { generation: 0, members: [] };
  return lists.reduce((newest, list) => (list.generation >= newest.generation ? list : newest), none);
}

/**
 * Returns the members that a peer's cluster has, or is changing to. During a replacement, the groups' lists may have
 * neither the old node nor the new one.
 */
export function intendedOf({ lists, desired }: Standing): MemberList {
  return newestOf(desired === null ? lists : [...lists, desired]);
}

/**
 * Whether `list` has exactly this incarnation. A member whose incarnation is unknown ("") does not count: it may stand
 * for a disk that is lost.
 */
export function namesExactly(list: MemberList | null, self: Self): boolean {
  return list?.members.some((member) => isExactly(member, self)) === true;
}

/** Whether a node that was added has its place in every group: as a voter, unless it is meant to stay a learner. */
export function hasItsPlace(self: Self, lists: readonly MemberList[], desired: MemberList | null): boolean {
  const selfIn = (list: MemberList | null): Member | undefined =>
    list?.members.find((member) => isExactly(member, self));
  const staysLearner = selfIn(desired)?.isVoter === false;
  return staysLearner || lists.every((list) => selfIn(list)?.isVoter === true);
}

function isExactly({ id, incarnation }: Member, self: Self): boolean {
  return id === self.id && incarnation === self.incarnation;
}

/** Whether `member` may be this node. */
export function mayBe({ id, incarnation }: Member, self: Self): boolean {
  return id === self.id && (incarnation === self.incarnation || incarnation === "" || self.incarnation === "");
}

/**
 * Whether a peer's lists prove that the node `self` was removed. It is not enough that they lack the node, because the
 * peer may lag. So each of its lists must also be recent:
 * - Its generation is above `addedAt`, the generation that added the node. An equal one is not enough, because all
 *   steps of a change share a generation, and the list may be from before the step that added the node.
 * - Its generation is at least `seen`, the newest generation that the node itself knows.
 */
export function provesRemoval({ lists, desired }: Standing, self: Self, addedAt: number, seen: number): boolean {
  const isRecent = lists.length > 0 && lists.every(({ generation }) => generation > addedAt && generation >= seen);
  const all = desired === null ? lists : [...lists, desired];
  return isRecent && !all.some(({ members }) => members.some((member) => mayBe(member, self)));
}

/** Whether a peer reports that the removal of `node` has begun: the desired members lack it, and so does some group. */
export function showsDropped({ lists, desired }: Standing, node: Self): boolean {
  const lacksNode = ({ members }: MemberList): boolean => !members.some((member) => mayBe(member, node));
  return desired !== null && lacksNode(desired) && lists.some(lacksNode);
}
