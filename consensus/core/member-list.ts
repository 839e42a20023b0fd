// Member lists, and their form in log entries, snapshots and messages.
import { decode, encode, isCount } from "../../runtime/index.js";
import { BadMessageError } from "./errors.js";

/** The highest server id. A Paxos ballot reserves five decimal digits for it. */
export const MAX_SERVER_ID = 99_999;
/** The cluster size is limited because votes are collected in a 32-bit mask. */
export const MAX_MEMBERS = 31;
/** The limit for an incarnation or an address, which is above the longest host name with a port. */
const MAX_TEXT_LENGTH = 300;

/** One server of a replicated log. */
export interface Member {
  readonly id: number;
  /** Names the server's storage, so that a server with a new disk is a new member. "" is unknown, and matches any. */
  readonly incarnation: string;
  /**
   * Where to reach the server, or "" if that is unknown. Raft and Paxos do not interpret the address. They pass it to
   * the callback `endOf` in their options, which returns an RPC endpoint for the server.
   */
  readonly address: string;
  /** False for a learner, which receives the log but counts for no quorum and never campaigns. */
  readonly isVoter: boolean;
}

/** The servers of a replicated log. */
export interface MemberList {
  /**
   * The version of the membership: 0 for the list that a cluster begins with. It never decreases. A change that takes
   * several steps may give all their lists the same generation.
   */
  readonly generation: number;
  readonly members: readonly Member[];
}

/** One server's view of the members. */
export interface MembersView {
  /** The last list in this server's log, committed or not. It is empty on a joining server that has received none. */
  readonly latest: MemberList;
  /** The last list that this server knows to be committed. After a restart it can be older until there is a leader. */
  readonly committed: MemberList;
  /** The list by which this server counts votes: `latest` with Raft, and `committed` with Paxos. Both always set it. */
  readonly inEffect?: MemberList;
  /** Whether a change has begun and is not known to be committed. */
  readonly isChanging: boolean;
  /** Whether another server has reported a committed list that no longer names this one. Its owner should stop it. */
  readonly isRemoved?: boolean;
}

/** Returns the list of generation 0 with these voters. */
export function firstMemberList(ids: readonly number[]): MemberList {
  return { generation: 0, members: ids.map((id) => ({ id, incarnation: "", address: "", isVoter: true })) };
}

export function voterIds({ members }: MemberList): readonly number[] {
  return members.filter(({ isVoter }) => isVoter).map(({ id }) => id);
}

/** Whether both name one server with one storage. An unknown incarnation matches any. */
export function isSameServer(a: Pick<Member, "id" | "incarnation">, b: Pick<Member, "id" | "incarnation">): boolean {
  return a.id === b.id && (a.incarnation === b.incarnation || a.incarnation === "" || b.incarnation === "");
}

export function isSameList(a: MemberList, b: MemberList): boolean {
  return a === b || JSON.stringify(packMembers(a)) === JSON.stringify(packMembers(b));
}

export function areValidMemberIds(ids: readonly unknown[]): boolean {
  const isId = (id: unknown): boolean => isCount(id) && id <= MAX_SERVER_ID;
  return ids.length > 0 && ids.length <= MAX_MEMBERS && new Set(ids).size === ids.length && ids.every(isId);
}

/** Returns what is wrong with a list of generation 1 or higher, or null if it is valid. */
export function whyInvalid(list: MemberList): string | null {
  if (!isCount(list?.generation) || list.generation === 0) return "the generation must be a positive integer";
  const { members } = list;
  if (!Array.isArray(members) || !areValidMemberIds(Array.from(members, (member) => member?.id))) {
    return `members must be 1 to ${MAX_MEMBERS} servers with distinct ids from 0 to ${MAX_SERVER_ID}`;
  }

  const isText = (text: unknown): boolean => typeof text === "string" && text.length <= MAX_TEXT_LENGTH;
  for (const { id, incarnation, address, isVoter } of members) {
    if (!isText(incarnation) || !isText(address)) {
      return `the incarnation and address of server ${id} must be strings of at most ${MAX_TEXT_LENGTH} characters`;
    }
    if (typeof isVoter !== "boolean") return `isVoter of server ${id} must be true or false`;
  }
  return members.some(({ isVoter }) => isVoter) ? null : "at least one member must be a voter";
}

type PackedMember = readonly [id: number, incarnation: string, address: string, isVoter: boolean];
/**
 * The stored and sent form of a member list. A list of generation 0 is packed as plain ids, `[0, 1, 2]`, because it
 * has no addresses, incarnations or learners.
 */
export type PackedMembers = readonly number[] | readonly [generation: number, members: readonly PackedMember[]];

export function packMembers(list: MemberList): PackedMembers {
  if (list.generation === 0) return voterIds(list);
  return [
    list.generation,
    list.members.map((each) => [each.id, each.incarnation, each.address, each.isVoter] as const),
  ];
}

/** @throws BadMessageError if `value` is not a valid member list. */
export function unpackMembers(value: unknown): MemberList {
  const [generation, packedMembers] = elementsOf(value);
  // Of the two forms of `PackedMembers`, only `[generation, members]` has an array as its second element.
  if (!Array.isArray(packedMembers)) return firstMemberList(checkMembers(value));

  // The casts are unchecked until `whyInvalid` has validated the whole list.
  const list = { generation: generation as number, members: packedMembers.map(unpackMember) };
  const fault = whyInvalid(list);
  if (fault !== null) throw new BadMessageError(fault);
  return list;
}

function unpackMember(packed: unknown): Member {
  const [id, incarnation, address, isVoter] = elementsOf(packed) as PackedMember;
  return { id, incarnation, address, isVoter };
}

/** Treats anything but an array as empty, so that its missing elements fail validation later. */
function elementsOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** Encodes the payload of a configuration entry. Plain ids stand for a list of generation 0. */
export function encodeMembers(list: MemberList | readonly number[]): Uint8Array {
  return encode("generation" in list ? packMembers(list) : list);
}

/** @throws BadMessageError if `data` is not a valid member list. */
export function decodeMembers(data: Uint8Array): MemberList {
  return unpackMembers(decode(data));
}

/** @throws BadMessageError if `value` is not a valid list of ids. */
export function checkMembers(value: unknown): readonly number[] {
  if (Array.isArray(value) && areValidMemberIds(value)) return value as number[];
  throw new BadMessageError(`members must be 1 to ${MAX_MEMBERS} distinct ids from 0 to ${MAX_SERVER_ID}`);
}
