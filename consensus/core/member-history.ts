// Tracks the cluster configurations (member lists) in one server's snapshot and log, so that the server can look up the
// list at any index, and falls back to the previous list if an entry is overwritten.
// A list's generation is 0 until the members first change. An incarnation identifies a server's storage, so a server
// with a new disk is a new member (member-list.ts).

import { decodeMembers, firstMemberList, isSameList, isSameServer, voterIds, type MemberList } from "./member-list.js";
import { EntryType, type CoreOptions, type Entry, type ServerLog, type Snapshot } from "./types.js";

/** A member list, and the log index from which it holds. */
interface Placed {
  readonly index: number;
  readonly list: MemberList;
}

/** The member lists that one server has: that of its snapshot or its options, and those in its log. */
export class MemberHistory {
  readonly #log: ServerLog;
  readonly #self: { readonly id: number; readonly incarnation: string };
  readonly #isJoining: () => boolean;
  /** The list that holds before all of `#entries`. */
  #base: Placed;
  #snapshotIndex = 0;
  /** The configuration entries after the snapshot, in ascending order. */
  #entries: Placed[] = [];
  /** The index of the last of `#entries`, or 0. */
  lastIndex = 0;

  constructor(options: CoreOptions, log: ServerLog, snapshot: Snapshot | null) {
    this.#log = log;
    this.#self = { id: options.me, incarnation: options.incarnation ?? "" };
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
    let isTouched = firstIndex <= this.lastIndex;
    for (let i = 0; i < entries.length; i++) {
      if (entries[i]?.type !== EntryType.members) continue;
      this.#add(firstIndex + i);
      isTouched = true;
    }
    if (isTouched) this.#prune();
    return isTouched;
  }

  /**
   * Notes a snapshot. A snapshot without members is from a joining server and precedes every change, so the first list
   * still holds.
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
    return this.#placedAt(index).list;
  }

  /** The index of the entry that holds the last list at or before `index`, or 0 for the first list. */
  indexAt(index: number): number {
    return this.#placedAt(index).index;
  }

  #placedAt(index: number): Placed {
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
   * Whether `list` names this server with its present storage. A joining server may have the id of one that lost its
   * disk, and it replays that server's lists, so an unknown incarnation does not name it.
   */
  namesMe(list: MemberList): boolean {
    const member = list.members.find((each) => isSameServer(each, this.#self));
    if (member === undefined) return false;
    if (!this.#isJoining()) return true;
    return list.generation > 0 && (member.incarnation !== "" || this.#self.incarnation === "");
  }

  /**
   * Whether another server's report proves that this server was removed. The report says that `list` is in effect at
   * that server's commit index, `index`.
   */
  provesRemoval(list: MemberList, index: number, ownCommitIndex: number): boolean {
    if (list.generation === 0 || this.namesMe(list)) return false;
    const lists = [this.#base, ...this.#entries];
    // Find the list that added this server: the first of the latest run of lists that name it.
    let first = lists.findLastIndex((placed) => this.namesMe(placed.list));
    if (first < 0) return !this.#isJoining() && index >= ownCommitIndex;
    while (first > 0 && this.namesMe((lists[first - 1] as Placed).list)) first--;
    const added = lists[first] as Placed;
    // A restart forgets the commit index, but a later list shows that an earlier one is committed.
    const isCommitted = first === 0 || first < lists.length - 1 || added.index <= ownCommitIndex;
    // A report from before the entry that added this server proves nothing. Neither does a later one if that entry may
    // have been lost, because a leader may add the server again. Only a higher generation rules that out.
    return index >= added.index && (isCommitted || list.generation > added.list.generation);
  }
}
