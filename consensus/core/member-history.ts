// Tracks the cluster configurations (member lists) in one server's snapshot and log, so that the server can look up the
// list at any index, and falls back to the previous list if an entry is overwritten.
//
// - The "first list" is the list with which the log begins. No entry holds it: it comes from the server's options.
// - A list's generation is 0 until the members first change.
// - An incarnation identifies a server's storage, so a server with a new disk is a new member (member-list.ts).
// - A joining server is not one of the first members. It waits until a leader adds it.

import { decodeMembers, firstMemberList, isSameList, isSameServer, voterIds, type MemberList } from "./member-list.js";
import { EntryType, type CoreOptions, type Entry, type ServerLog, type Snapshot } from "./types.js";

/** A member list, and the log index from which it holds. */
interface IndexedList {
  readonly index: number;
  readonly list: MemberList;
}

/** The member lists that one server has: that of its snapshot or its options, and those in its log. */
export class MemberHistory {
  readonly #log: ServerLog;
  readonly #self: { readonly id: number; readonly incarnation: string };
  readonly #isJoining: () => boolean;
  /** The list that holds before all of `#entries`: the snapshot's list, or else the first list. */
  #base: IndexedList;
  #snapshotIndex = 0;
  /** The configuration entries after the snapshot, in ascending order. */
  #entries: IndexedList[] = [];
  /** The index of the last of `#entries`, or 0. */
  lastIndex = 0;

  constructor(options: CoreOptions, log: ServerLog, snapshot: Snapshot | null) {
    this.#log = log;
    this.#self = { id: options.me, incarnation: options.incarnation ?? "" };

    // With `isJoining: true` the server starts with no members. A function means that its owner decides only later, so
    // the server starts with `options.members`.
    const { isJoining } = options;
    this.#isJoining = typeof isJoining === "function" ? isJoining : () => isJoining === true;
    this.#base = { index: 0, list: firstMemberList(isJoining === true ? [] : options.members) };

    if (snapshot !== null) this.noteSnapshot(snapshot);
    for (let at = log.lastIncludedIndex + 1; at <= log.lastIndex; at++) {
      if (log.typeAt(at) === EntryType.members) this.#add(at);
    }
    this.#prune();
  }

  /**
   * Notes that the log holds `entries` from `firstIndex` on. They may have holes, and may have replaced other entries.
   * Returns whether a member list may have been added or dropped.
   */
  note(firstIndex: number, entries: readonly (Entry | undefined)[]): boolean {
    let mayHaveChanged = firstIndex <= this.lastIndex;
    for (let i = 0; i < entries.length; i++) {
      if (entries[i]?.type !== EntryType.members) continue;
      this.#add(firstIndex + i);
      mayHaveChanged = true;
    }
    if (mayHaveChanged) this.#prune();
    return mayHaveChanged;
  }

  /**
   * Adopts the members of a new snapshot. The snapshot has a whole `memberList` if the members have ever changed, and
   * otherwise only the ids of the first members. It has no ids either if a joining server took it before receiving any
   * list. The first list then still holds.
   */
  noteSnapshot({ index, members, memberList, membersIndex = index }: Snapshot): void {
    this.#snapshotIndex = index;
    if (memberList !== undefined) {
      this.#base = { index: membersIndex, list: memberList };
    } else if (members.length > 0) {
      this.setFirst(firstMemberList(members));
    }
    this.#prune();
  }

  /** Replaces the first list, unless it is past generation 0. Returns whether that has changed it. */
  setFirst(list: MemberList): boolean {
    if (this.#base.list.generation > 0 || isSameList(this.#base.list, list)) return false;
    this.#base = { index: 0, list };
    return true;
  }

  #add(index: number): void {
    if (this.#log.typeAt(index) !== EntryType.members) return;
    this.#entries = this.#entries.filter((entry) => entry.index !== index);
    this.#entries.push({ index, list: decodeMembers(this.#log.entryAt(index).data) });
  }

  /** Drops the entries that have been overwritten or compacted. */
  #prune(): void {
    this.#entries = this.#entries
      .filter(({ index }) => index > this.#snapshotIndex && this.#log.typeAt(index) === EntryType.members)
      .sort((a, b) => a.index - b.index);
    this.lastIndex = this.#entries.at(-1)?.index ?? 0;
  }

  /** The last list at or before `index`. */
  at(index: number): MemberList {
    return this.#indexedListAt(index).list;
  }

  /** The index of the entry that holds the last list at or before `index`, or 0 for the first list. */
  indexAt(index: number): number {
    return this.#indexedListAt(index).index;
  }

  #indexedListAt(index: number): IndexedList {
    return this.#entries.findLast((entry) => entry.index <= index) ?? this.#base;
  }

  /** The index of the first configuration entry after `index`, or Infinity. */
  nextAfter(index: number): number {
    return this.#entries.find((entry) => entry.index > index)?.index ?? Infinity;
  }

  /** The fields that describe the members in a snapshot at `index`. */
  forSnapshot(index: number): Pick<Snapshot, "members" | "memberList" | "membersIndex"> {
    const list = this.at(index);
    return {
      members: voterIds(list),
      ...(list.generation > 0 && { memberList: list, membersIndex: this.indexAt(index) }),
    };
  }

  /**
   * Whether `list` names this server with its present storage.
   *
   * The rule is stricter for a joining server. It may reuse the id of a server that lost its disk, and while it catches
   * up it receives the old lists that name that predecessor. So a list of generation 0 never names a joining server,
   * and an unknown incarnation ("") names it only if its own is unknown too.
   */
  namesMe(list: MemberList): boolean {
    const member = list.members.find((each) => isSameServer(each, this.#self));
    if (member === undefined) return false;
    if (!this.#isJoining()) return true;
    return list.generation > 0 && (member.incarnation !== "" || this.#self.incarnation === "");
  }

  /**
   * Whether this server was removed from the cluster. A removal never reaches the removed server's own log, so it asks
   * other servers (../removal.ts). One of them has reported that its commit index is `index`, and that `list` is in
   * effect there.
   */
  provesRemoval(list: MemberList, index: number, ownCommitIndex: number): boolean {
    if (list.generation === 0 || this.namesMe(list)) return false;
    const lists = [this.#base, ...this.#entries];

    // If none of its own lists names this server, a joining server is still waiting to be added. Any other server was a
    // member before those lists, so it believes every report that is at least as recent as its own commit index.
    const lastNaming = lists.findLastIndex((each) => this.namesMe(each.list));
    if (lastNaming < 0) return !this.#isJoining() && index >= ownCommitIndex;

    // Find the list that added this server: the first of the latest run of lists that name it.
    let position = lastNaming;
    while (position > 0 && this.namesMe((lists[position - 1] as IndexedList).list)) position--;
    const added = lists[position] as IndexedList;

    // A report from before this server was added proves nothing.
    if (index < added.index) return false;

    // If the addition is committed, a later list without this server is a removal. The base list is always committed.
    // So is a list that another follows, because a leader makes one change at a time. That helps after a restart, which
    // forgets the commit index.
    const isBase = position === 0;
    const isFollowed = position < lists.length - 1;
    if (isBase || isFollowed || added.index <= ownCommitIndex) return true;

    // The addition may have been lost with its leader, and the next leader may then add this server again. Only a
    // higher generation rules that out.
    return list.generation > added.list.generation;
  }
}
