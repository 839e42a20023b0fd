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

    // The option `isJoining` has three forms:
    // - false or absent: this server is one of `options.members`.
    // - true: this server is joining, and knows no members until a leader sends it a list.
    // - a function: the answer can change while the server runs. For example, a node that has lost its disk learns only
    //   from its peers that it must be added again. The server starts with `options.members`.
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
   * Updates the history after `entries` were written to the log from `firstIndex` on, perhaps over older entries.
   * Returns whether a member list may have been added or dropped. With Paxos, whose log can have gaps, some of
   * `entries` may be undefined.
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
   * Adopts the members of a new snapshot, which describes them in one of three ways:
   *
   * - If the members have ever changed, `memberList` is the latest list, and `membersIndex` the index of its entry.
   * - Otherwise `members` has the ids of the first members.
   * - `members` is empty if a joining server took the snapshot before it had received any list. Nothing is adopted.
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

  /**
   * Makes `list` the first list, and returns whether anything has changed. It does nothing if the present base list has
   * a generation above 0.
   */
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
   * up it receives the old lists that name that predecessor. It must not mistake the predecessor for itself.
   */
  namesMe(list: MemberList): boolean {
    const member = list.members.find((each) => isSameServer(each, this.#self));
    if (member === undefined) return false;
    if (!this.#isJoining()) return true;

    // A joining server is not one of the first members.
    if (list.generation === 0) return false;
    // An unknown incarnation ("") in the list may be the predecessor's. It counts only if this server has none either.
    const namesIncarnation = member.incarnation !== "";
    return namesIncarnation || this.#self.incarnation === "";
  }

  /**
   * Whether this server was removed from the cluster. A removal never reaches the removed server's own log, so it asks
   * other servers (../removal.ts). One of them has reported that its commit index is `index`, and that `list` is in
   * effect there.
   */
  provesRemoval(list: MemberList, index: number, ownCommitIndex: number): boolean {
    if (list.generation === 0 || this.namesMe(list)) return false;
    const lists = [this.#base, ...this.#entries];

    // If no list in this history names this server, there are two cases:
    // - It is joining. It has not been added yet, so it cannot have been removed.
    // - It is not joining, so it was a member once. The report proves its removal, unless the reporting server is
    //   behind this one.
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
