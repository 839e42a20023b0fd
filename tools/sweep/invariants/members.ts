// The membership rules that the Raft and Paxos oracles share. An oracle observes the events of a simulated run, and
// reports each violated invariant.

import type { Member, MemberList } from "../../../consensus/index.js";
import type { Invariant } from "../invariant-list.js";

/** The members of a server that has not been added yet. */
const NO_MEMBERS: MemberList = { generation: 0, members: [] };

type Input = { readonly type: string; readonly read?: number; readonly from?: number };
type Effect = { readonly type: string; readonly reads?: readonly number[] };

/** The pending reads of one leader, and the latest reply of each follower, as event numbers. */
interface Reads {
  readonly began: Map<number, number>;
  readonly replied: number[];
}

/**
 * The oracles' own account of the members: which list decides each log index, and the rules for changing it. It shares
 * no quorum code with the engines.
 *
 * A server that returns with a wiped disk is another voter than before. So each incarnation has a slot, which is its
 * position in the bit masks of votes. A server's first incarnation has the server's number as its slot.
 */
export class MemberOracle {
  /** The bootstrapped members: the first servers, all as voters. */
  readonly first: MemberList;
  readonly #fail: (rule: Invariant, message: string) => void;
  /** The slot of each server's present incarnation. */
  readonly #slots: number[];
  /** The slots of wiped incarnations, by server and incarnation. */
  readonly #wiped = new Map<string, number>();
  /** The committed lists in index order. */
  readonly #committed: { readonly index: number; readonly list: MemberList }[] = [];
  readonly #reads: Reads[];

  constructor(servers: number, first: number, fail: (rule: Invariant, message: string) => void) {
    this.#fail = fail;
    this.#slots = Array.from({ length: servers }, (_, server) => server);
    this.#reads = this.#slots.map(() => ({ began: new Map(), replied: [] }));
    const members = this.#slots.slice(0, first).map((id) => ({ id, incarnation: "", address: "", isVoter: true }));
    this.first = { generation: 0, members };
  }

  // ---- incarnations and quorums -------------------------------------------------------------------------------------

  /** Ends an incarnation of a server, and gives the next one a new slot. */
  wipe(server: number, incarnation: string): void {
    this.#wiped.set(`${server} ${incarnation}`, this.slot(server));
    this.#slots[server] = this.#slots.length + this.#wiped.size - 1;
  }

  /** Returns the slot of a server's present incarnation. */
  slot(server: number): number {
    return this.#slots[server] as number;
  }

  /** Returns the slot of the incarnation that a list names. The incarnation "" stands for the server's first one. */
  slotOf({ id, incarnation }: Member): number {
    if (incarnation === "" || this.#wiped.size === 0) return id;
    return this.#wiped.get(`${id} ${incarnation}`) ?? this.slot(id);
  }

  /** Returns the bit of a server's present incarnation in a mask of votes. */
  bit(server: number): number {
    return 1 << this.slot(server);
  }

  /** Whether `mask` has the bits of a majority of the list's voters. Learners and other servers do not count. */
  isQuorum({ members }: MemberList, mask: number): boolean {
    let lead = 0;
    for (const member of members) if (member.isVoter) lead += (mask & (1 << this.slotOf(member))) === 0 ? -1 : 1;
    return lead > 0;
  }

  /** Returns the bootstrapped members as a server knows them: a spare or wiped one knows none. */
  firstOf(server: number): MemberList {
    return this.slot(server) < this.first.members.length ? this.first : NO_MEMBERS;
  }

  // ---- committed lists ----------------------------------------------------------------------------------------------

  /** Records that the entry at `index` is committed and holds `list`. A repeated call has no effect. */
  commit(index: number, list: MemberList): void {
    if (this.#committed.some((known) => known.index === index)) return;
    this.#committed.push({ index, list });
    this.#committed.sort((a, b) => a.index - b.index);
  }

  /** Returns the members as of `index`: the last committed list at or before it, or else `first`. */
  committedAt(index: number, first = this.first): MemberList {
    for (let i = this.#committed.length - 1; i >= 0; i--) {
      const known = this.#committed[i];
      if (known !== undefined && known.index <= index) return known.list;
    }
    return first;
  }

  // ---- rules --------------------------------------------------------------------------------------------------------

  /**
   * Checks a change that `leader` proposes. `isSettled` says that the leader has committed both an entry of its own
   * term and the previous change.
   */
  checkChange(leader: number, before: MemberList, next: MemberList, isSettled: boolean): void {
    const what = `leader ${leader} goes from ${describeMembers(before)} to ${describeMembers(next)}`;
    if (!isSettled) this.#fail("changeInTurn", `${what} before it has committed in its term, or the last change`);
    const old = this.#maskOf(before, true);
    const now = this.#maskOf(next, true);
    const changed = old ^ now;
    if ((changed & (changed - 1)) !== 0) this.#fail("oneVoterChange", what);
    if ((now & this.bit(leader)) === 0) this.#fail("votersStay", `${what}, without itself`);
    if ((old & this.#maskOf(next, false)) !== 0) this.#fail("votersStay", `${what}, which demotes a voter`);
    if ((now & ~old & ~this.#maskOf(before, false)) !== 0) this.#fail("learnerFirst", what);
    if (next.generation < before.generation) {
      this.#fail("generationGrows", `${what}, and from generation ${before.generation} to ${next.generation}`);
    }
  }

  /** Checks a server that asks for votes or pre-votes, given the members in its own log. */
  checkCampaign(server: number, own: MemberList): void {
    if ((this.#maskOf(own, true) & this.bit(server)) !== 0) return;
    this.#fail("votersCampaign", `server ${server} campaigns, but its log names ${describeMembers(own)}`);
  }

  /**
   * Checks a step of a leader that does not use leases: a read is ready only if a majority of the voters has replied
   * since it began. `seq` is the number of the event, and `list` holds the leader's members.
   */
  checkReads(server: number, seq: number, input: Input, effects: readonly Effect[], list: MemberList): void {
    const { began, replied } = this.#reads[server] as Reads;
    if (input.type === "read") {
      began.set(input.read as number, seq);
    } else if (input.type === "reply") {
      replied[input.from as number] = seq;
    }
    if (began.size === 0) return;
    for (const { type, reads = [] } of effects) {
      if (type !== "readReady") continue;
      for (const read of reads) {
        const since = began.get(read) ?? 0;
        began.delete(read);
        let mask = this.bit(server);
        for (const member of list.members) if ((replied[member.id] ?? 0) > since) mask |= 1 << this.slotOf(member);
        if (this.isQuorum(list, mask)) continue;
        this.#fail("readQuorum", `leader ${server} serves a read without a majority of ${describeMembers(list)}`);
      }
    }
  }

  #maskOf({ members }: MemberList, isVoter: boolean): number {
    let mask = 0;
    for (const member of members) if (member.isVoter === isVoter) mask |= 1 << this.slotOf(member);
    return mask;
  }
}

/** Describes a list briefly, such as "S0 S1 (S3)". Learners stand in parentheses. */
export function describeMembers({ members }: MemberList): string {
  return members.map(({ id, isVoter }) => (isVoter ? `S${id}` : `(S${id})`)).join(" ") || "no members";
}

export function isSameMembers(a: MemberList, b: MemberList): boolean {
  const isSame = ({ id, incarnation, isVoter }: Member, i: number): boolean => {
    const other = b.members[i];
    return other?.id === id && other.incarnation === incarnation && other.isVoter === isVoter;
  };
  return a.generation === b.generation && a.members.length === b.members.length && a.members.every(isSame);
}
