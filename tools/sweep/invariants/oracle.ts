// The Raft oracle: it observes every event of a simulated run, and reports each violated invariant.
//
// A server whose disk is wiped counts as a new voter. So each pair of a server and a disk has its own number, its
// "slot", and sets of voters are bit masks of slots. A boot is one run of a server's process. An entry of members is a
// log entry that changes the cluster's membership.

import {
  decodeMembers,
  entryOf,
  EntryType,
  HardStateAt,
  type Entry,
  type MemberList,
} from "../../../consensus/index.js";
import type { RaftEffect, RaftReply, RaftRequest, RaftState } from "../../../raft/internal.js";
import { counted } from "../../../runtime/index.js";
import { bits } from "../hash.js";
import type { DurableState } from "./durable.js";
import { LogOracle, type CommittedEntry } from "./log-oracle.js";
import { haveSameData } from "./logs.js";
import { describeMembers, isSameMembers } from "./members.js";
import type { ClusterEventOf } from "../observer.js";
import type { Invariant } from "../invariant-list.js";

/** The first entry that any server has written with a given index and term. */
interface KnownEntry {
  readonly term: number;
  readonly type: number;
  readonly entry: Entry;
  /** The term of the preceding entry, or undefined until it is known. */
  previousTerm: number | undefined;
}

interface Committed extends CommittedEntry {
  /** The term of the leader that committed it first. */
  readonly inTerm: number;
}

/** What is remembered of one server's current boot. */
interface Boot {
  term: number;
  commitIndex: number;
  /** The term in which it leads; 0 while it does not. */
  leads: number;
  lastIndex: number;
  role: string;
  state: RaftState | null;
}

/** An entry of members that some leader has appended. */
interface Change {
  readonly index: number;
  readonly term: number;
  readonly list: MemberList;
}

/** More than the number of incarnations in a run. */
const SLOTS = 64;

const newBoot = (): Boot => ({ term: 0, commitIndex: 0, leads: 0, lastIndex: 0, role: "follower", state: null });

/** Returns whether the candidate's log is at least as up to date as the voter's (§5.4.1), by their disks. */
function isUpToDate(candidate: DurableState, voter: DurableState): boolean {
  const candidateTerm = candidate.termAt(candidate.lastIndex) ?? 0;
  const voterTerm = voter.termAt(voter.lastIndex) ?? 0;
  if (candidateTerm !== voterTerm) return candidateTerm > voterTerm;
  // A disk that was never written has a `lastIndex` of -1, which is as good as 0.
  return Math.max(0, candidate.lastIndex) >= voter.lastIndex;
}

/**
 * Checks Raft's safety properties after each event: figure 3 of the paper, and that votes, acknowledgements and commits
 * are backed by durable state. It judges by what is on each disk, including those of servers that are down. The
 * invariants follow Raft's TLA+ specification. Each check is incremental: it examines only what the event changed.
 */
export class Oracle extends LogOracle {
  readonly #boots: Boot[];
  readonly #leaders = new Map<number, number>();
  /** The candidate to which each vote was sent, keyed by term * SLOTS + the voter's slot. */
  readonly #votes = new Map<number, number>();
  /** For each server, the votes that it has granted but not yet sent: the candidate, by the id of its request. */
  readonly #unsentVotes: readonly Map<number, number>[];
  /** By index: one entry for each term that has been written there. */
  readonly #entries: KnownEntry[][] = [];
  /** The entries of members that leaders have appended, in index order. */
  readonly #changes: Change[] = [];
  protected readonly committed: Committed[] = [];

  constructor(servers: number, fail: (rule: Invariant, message: string) => void, initialMembers = servers) {
    super(servers, fail, initialMembers);
    this.#boots = Array.from({ length: servers }, newBoot);
    this.#unsentVotes = Array.from({ length: servers }, () => new Map());
  }

  protected override committedAt(index: number): Committed | undefined {
    return this.committed[index - 1];
  }

  // ---- boots --------------------------------------------------------------------------------------------------------

  started({ server, stored }: ClusterEventOf<"started">): void {
    // A recovered term that is lower than the durable one violates "termsGrow".
    const snapshot = this.recover(server, stored, "termsGrow");
    const boot = newBoot();
    const base = snapshot?.index ?? 0;
    boot.term = this.disk(server).term;
    boot.commitIndex = base;
    boot.lastIndex = base + stored.entries.length;
    this.#boots[server] = boot;
    this.#unsentVotes[server]?.clear();
    this.#checkEntries(server, base + 1, stored.entries.map(entryOf), snapshot?.term);
    this.beginService(server, snapshot);
  }

  // ---- disks --------------------------------------------------------------------------------------------------------

  writing({ server, write }: ClusterEventOf<"writing">): void {
    this.disk(server).pending.push(write);
    const { firstIndex } = write;
    // Index 0 means that the write changes no entries.
    if (firstIndex === 0) return;
    const entries = write.entries.map(entryOf);
    const { state } = this.#boot(server);
    this.#checkEntries(server, firstIndex, entries, state?.log.termAt(firstIndex - 1));
    if (state !== null) this.#checkOverwrite(server, firstIndex, entries, state);
  }

  /** A committed entry must never be overwritten, not even in memory. */
  #checkOverwrite(server: number, firstIndex: number, entries: readonly Entry[], state: RaftState): void {
    const end = Math.min(entries.length, this.maxCommitted + 1 - firstIndex);
    for (let i = 0; i < end; i++) {
      const { term, inTerm } = this.committed[firstIndex - 1 + i] as Committed;
      const own = (entries[i] as Entry).term;
      // A server in an earlier term may still receive entries from that term's leader.
      if (own !== term && inTerm <= state.term) {
        this.fail(
          "leaderCompleteness",
          `server ${server} writes (${firstIndex + i}, term ${own}) over the committed entry of term ${term}`,
        );
      }
    }
  }

  durable({ server, write }: ClusterEventOf<"durable">): void {
    const durable = this.disk(server);
    // The write may replace committed entries on this disk. They must still be there afterwards.
    const changesEntries = write.firstIndex > 0;
    const held = changesEntries ? this.#committedOnDisk(durable, write.firstIndex) : [];

    const isInOrder = durable.acknowledge(write);
    if (!isInOrder) this.fail("diskOrder", `server ${server}: a write became durable before an earlier one`);

    for (const index of held) {
      const { term, inTerm } = this.committed[index - 1] as Committed;
      // A server may truncate the entry while its own term is below `inTerm`. It then still follows an older leader,
      // and the commit has not counted on its copy.
      if (durable.termAt(index) !== term && inTerm <= durable.term) {
        this.fail(
          "committedDurable",
          `server ${server} truncates the committed entry (${index}, term ${term}) on its disk`,
        );
        return;
      }
    }
  }

  /** Returns the indexes, from `firstIndex` on, at which a disk has the committed entry. */
  #committedOnDisk(disk: DurableState, firstIndex: number): number[] {
    const lastIndex = Math.min(disk.lastIndex, this.maxCommitted);
    const indexes: number[] = [];
    for (let index = firstIndex; index <= lastIndex; index++) {
      if (disk.termAt(index) === (this.committed[index - 1] as Committed).term) indexes.push(index);
    }
    return indexes;
  }

  /** Log Matching: an index and a term identify one entry, and one sequence of entries before it. */
  #checkEntries(server: number, firstIndex: number, entries: readonly Entry[], before: number | undefined): void {
    let previousTerm = before;
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i] as Entry;
      const { term, type } = entry;
      const index = firstIndex + i;
      const known = this.#known(index, term);
      if (known === undefined) {
        (this.#entries[index] ??= []).push({ term, type, entry, previousTerm });
      } else {
        if (known.type !== type || !haveSameData(known.entry, entry)) {
          this.fail("logMatching", `server ${server} has another entry (${index}, term ${term}) than others`);
        }
        known.previousTerm ??= previousTerm;
        if (previousTerm !== undefined && known.previousTerm !== previousTerm) {
          const was = known.previousTerm;
          this.fail("logMatching", `(${index}, term ${term}) follows term ${was}, on server ${server} ${previousTerm}`);
        }
      }
      previousTerm = term;
    }
  }

  #known(index: number, term: number): KnownEntry | undefined {
    const list = this.#entries[index];
    if (list !== undefined) for (const entry of list) if (entry.term === term) return entry;
    return undefined;
  }

  // ---- steps --------------------------------------------------------------------------------------------------------

  stepped({ server, seq, input, effects, state }: ClusterEventOf<"stepped">): void {
    const boot = this.#boot(server);
    boot.state = state;
    const { term, commitIndex, log } = state;
    if (term < boot.term) this.fail("termsGrow", `server ${server} goes from term ${boot.term} to ${term}`);
    boot.term = term;

    if (input.type === "request" && input.message.type === "requestVote" && !input.message.preVote) {
      this.#noteGrantedVote(server, input.request, input.message.candidate, effects);
    }
    if (input.type === "propose" && input.members !== undefined) this.#onChangeProposed(server, boot, state);
    this.#checkMembers(server, boot, state, input.type);

    if (state.role === "leader" && !state.config.leaseReads) {
      this.members.checkReads(server, seq, input, effects, this.#membersOf(server, state));
    }
    if (state.role === "leader") {
      this.#checkLeader(server, boot, state, input.type === "reply" ? input.from : -1);
    } else {
      boot.leads = 0;
    }
    this.checkNoDataLossAlarm(server, effects);

    const { lastIndex } = log;
    boot.lastIndex = lastIndex;
    if (input.type === "persisted") this.#checkDurableIndex(server, state);
    if (commitIndex !== boot.commitIndex) this.#checkCommit(server, boot, state, effects);
  }

  /**
   * Returns the last entry of members in a server's log. Raft uses it whether it is committed or not (dissertation
   * §4.1).
   */
  #lastChange({ log }: RaftState): Change | undefined {
    return this.#changes.findLast(({ index, term }) => {
      // An entry that a snapshot has replaced is the committed one.
      const isInSnapshot = index <= log.lastIncludedIndex;
      const ownTerm = isInSnapshot ? this.committedAt(index)?.term : log.termAt(index);
      return ownTerm === term;
    });
  }

  /** Like `#lastChange`, for the log on a disk. That still knows the term at `base`, its snapshot's last index. */
  #lastChangeOnDisk(disk: DurableState): Change | undefined {
    return this.#changes.findLast(({ index, term }) => {
      const ownTerm = index < disk.base ? this.committedAt(index)?.term : disk.termAt(index);
      return ownTerm === term;
    });
  }

  #membersOf(server: number, state: RaftState): MemberList {
    if (this.#changes.length === 0) return this.members.firstOf(server);
    return this.#lastChange(state)?.list ?? this.members.firstOf(server);
  }

  /** Checks and records a change of the members, if the server has appended it. `before` is as of the previous step. */
  #onChangeProposed(server: number, before: Boot, state: RaftState): void {
    const { commitIndex, lastIndex } = before;
    const { log, term } = state;
    if (log.lastIndex === lastIndex) return;
    const last = this.#lastChange(state);
    const list = decodeMembers(log.entryAt(log.lastIndex).data);
    // A leader may change the members only after it has committed an entry of its term, and the previous change.
    const isSettled = this.committed[commitIndex - 1]?.term === term && (last?.index ?? 0) <= commitIndex;
    this.members.checkChange(server, last?.list ?? this.members.first, list, isSettled);
    this.#changes.push({ index: log.lastIndex, term, list });
    this.#changes.sort((a, b) => a.index - b.index);
  }

  #checkMembers(server: number, boot: Boot, state: RaftState, input: string): void {
    const { role } = state;
    if (role !== boot.role && role !== "follower") this.members.checkCampaign(server, this.#membersOf(server, state));
    boot.role = role;
    // Neither a reply nor a finished write changes the log.
    if (this.#changes.length === 0 || input === "reply" || input === "persisted") return;

    const logged = this.#lastChange(state)?.list;
    const used = state.members.list;
    // If the log has no change, the server must use the initial members, whose generation is 0.
    const isRight = logged === undefined ? used.generation === 0 : isSameMembers(logged, used);
    if (isRight) return;
    const expected = describeMembers(logged ?? this.members.first);
    this.fail("membersKnown", `server ${server} uses ${describeMembers(used)}, but its log has ${expected}`);
  }

  #noteGrantedVote(server: number, request: number, candidate: number, effects: readonly RaftEffect[]): void {
    for (const effect of effects) {
      if (effect.type !== "reply" || effect.request !== request) continue;
      if (effect.message.type === "requestVoteReply" && effect.message.granted) {
        this.#unsentVotes[server]?.set(request, candidate);
      }
    }
  }

  /** `from` is the follower whose reply the leader has just handled, or -1. */
  #checkLeader(server: number, boot: Boot, state: RaftState, from: number): void {
    const { term, log } = state;
    if (boot.leads !== term) {
      this.#checkNewLeader(server, state);
    } else if (log.lastIndex < boot.lastIndex) {
      this.fail("leaderAppendOnly", `leader ${server} shortened its log`);
    }
    boot.leads = term;
    if (from < 0) return;

    const { matchIndex = 0, nextIndex = 1 } = state.progressOf(from) ?? {};
    // `nextIndex` must lie beyond `matchIndex`, or the leader would resend entries that the follower has acknowledged.
    if (matchIndex >= nextIndex) {
      this.fail("matchDurable", `leader ${server} sends from ${nextIndex} on what server ${from} has to ${matchIndex}`);
    }

    // The follower's disk must hold the entry at `matchIndex`, but only until the follower learns of a later leader,
    // which may truncate its log.
    const disk = this.#diskOfMember(from, this.#membersOf(server, state));
    if (matchIndex === 0 || matchIndex < log.lastIncludedIndex || disk.term > term) return;
    if (!disk.holds(matchIndex, log.termAt(matchIndex) ?? -1)) {
      this.fail("matchDurable", `leader ${server} of term ${term} counts on server ${from} up to ${matchIndex}`);
    }
  }

  /**
   * Returns the disk with which a list names a server, even a wiped one. If it is no member, that is its first disk.
   */
  #diskOfMember(server: number, { members }: MemberList): DurableState {
    const member = members.find(({ id }) => id === server);
    const slot = member === undefined ? server : this.members.slotOf(member);
    return this.disks[slot] as DurableState;
  }

  /** Returns the slots that have voted for a candidate. Its own vote counts as soon as it is on its disk. */
  #votesFor(candidate: number, term: number): number {
    let votes = 0;
    for (const slot of this.disks.keys()) {
      if (this.#votes.get(term * SLOTS + slot) === candidate) votes |= 1 << slot;
    }
    const { hardState } = this.disk(candidate);
    const hasOwnVote = hardState?.[HardStateAt.term] === term && hardState[HardStateAt.votedFor] === candidate;
    return hasOwnVote ? votes | this.members.bit(candidate) : votes;
  }

  #checkNewLeader(server: number, state: RaftState): void {
    const { term, log } = state;
    const other = this.#leaders.get(term) ?? server;
    if (other !== server) this.fail("electionSafety", `servers ${other} and ${server} both lead term ${term}`);
    this.#leaders.set(term, server);

    const votes = this.#votesFor(server, term);
    const members = this.#membersOf(server, state);
    if (!this.members.isQuorum(members, votes)) {
      const among = describeMembers(members);
      this.fail("electorate", `server ${server} leads term ${term} with ${bits(votes)} durable votes, among ${among}`);
    }

    // The new leader must have the last entry that was committed in an earlier term.
    let index = this.maxCommitted;
    while (index > 0 && (this.committed[index - 1] as Committed).inTerm >= term) index--;
    if (index > log.lastIncludedIndex && log.termAt(index) !== (this.committed[index - 1] as Committed).term) {
      this.fail("leaderCompleteness", `leader ${server} of term ${term} lacks the committed entry ${index}`);
    }
  }

  /**
   * Fails if a server that lacks a committed entry could win an election. It could if a majority of the voters that its
   * disk names would find its log up to date (§5.4.1).
   */
  override checkPossibleElections(): void {
    const index = this.maxCommitted;
    const last = this.committed[index - 1];
    if (last === undefined) return;
    for (const server of this.#boots.keys()) {
      const own = this.disk(server);
      if (own.holds(index, last.term)) continue;
      const members = this.#lastChangeOnDisk(own)?.list ?? this.members.firstOf(server);
      if (!members.members.some(({ id, isVoter }) => id === server && isVoter)) continue;
      let votes = 0;
      for (const [slot, other] of this.disks.entries()) if (isUpToDate(own, other)) votes |= 1 << slot;
      if (!this.members.isQuorum(members, votes)) continue;
      this.fail("leaderCompleteness", `server ${server} could win an election without the committed entry ${index}`);
    }
  }

  /** A server counts itself towards a quorum only for entries that are on its disk. */
  #checkDurableIndex(server: number, { durableIndex, log }: RaftState): void {
    if (durableIndex <= log.lastIncludedIndex) return;
    if (!this.disk(server).holds(durableIndex, log.termAt(durableIndex) ?? -1)) {
      this.fail("matchDurable", `server ${server} wrongly treats its entries up to ${durableIndex} as durable`);
    }
  }

  #checkCommit(server: number, boot: Boot, state: RaftState, effects: readonly RaftEffect[]): void {
    const { term, commitIndex, log, role } = state;
    const before = boot.commitIndex;
    boot.commitIndex = commitIndex;
    if (!this.checkCommitGrows(server, before, commitIndex, effects)) return;
    if (commitIndex > log.lastIndex) {
      return this.fail("committedDurable", `server ${server} commits ${commitIndex}; its log ends at ${log.lastIndex}`);
    }

    // The first server to commit an index must be a leader, with an entry of its own term on a majority of disks.
    if (commitIndex > this.maxCommitted) {
      const own = log.termAt(commitIndex);
      if (role !== "leader") {
        return this.fail("leadersCommit", `server ${server} commits ${commitIndex}, which no leader has committed`);
      }
      if (own !== term) {
        this.fail("currentTermCommit", `leader ${server} of term ${term} commits (${commitIndex}, term ${own})`);
      }
      this.#checkQuorum(server, commitIndex, own ?? -1, this.#membersOf(server, state));
    }

    // All servers must commit the same entries.
    for (let index = Math.max(before + 1, log.lastIncludedIndex); index <= commitIndex; index++) {
      const own = log.termAt(index);
      if (index === 0 || own === undefined) continue;
      const known = this.committed[index - 1];
      if (known === undefined) {
        const type = this.#known(index, own)?.type ?? EntryType.command;
        this.committed[index - 1] = { term: own, type, inTerm: term };
      } else if (known.term !== own) {
        this.fail("stateMachineSafety", `server ${server} commits (${index}, term ${own}), others term ${known.term}`);
      }
    }
    this.maxCommitted = Math.max(this.maxCommitted, commitIndex);
  }

  #checkQuorum(server: number, index: number, term: number, members: MemberList): void {
    let holders = 0;
    for (const [slot, durable] of this.disks.entries()) if (durable.holds(index, term)) holders |= 1 << slot;
    if (this.members.isQuorum(members, holders)) return;
    const where = `durable on ${counted(bits(holders), "server")}, which is no majority of ${describeMembers(members)}`;
    this.fail("committedDurable", `leader ${server} commits (${index}, term ${term}), ${where}`);
  }

  // ---- outgoing messages --------------------------------------------------------------------------------------------

  /** Checks a message when it really leaves the server, which may be later than the step that produced it. */
  released({ server, effect, state }: ClusterEventOf<"released">): void {
    // One function for both kinds of message would see too many object shapes to be fast.
    if (effect.type === "send") {
      this.#checkRequest(server, effect.message);
    } else if (effect.type === "reply") {
      this.#checkReply(server, effect.request, effect.message, state);
    }
  }

  #checkRequest(server: number, message: RaftRequest): void {
    const { type, term } = message;
    if (type === "requestVote" && message.preVote) return;
    this.checkSaid(server, type, term);
    if (type === "requestVote") this.#vote(server, term, server);
  }

  #checkReply(server: number, request: number, message: RaftReply, state: RaftState): void {
    const { type, term } = message;
    this.checkSaid(server, type, term);
    if (type === "requestVoteReply" && message.granted && !message.preVote) {
      const candidate = this.#unsentVotes[server]?.get(request);
      this.#unsentVotes[server]?.delete(request);
      if (candidate !== undefined) this.#vote(server, message.requestTerm, candidate);
    } else if (type === "appendEntriesReply" && message.success && term === this.disk(server).term) {
      this.#checkAcknowledged(server, message.index, state);
    }
  }

  #vote(voter: number, term: number, candidate: number): void {
    const key = term * SLOTS + this.members.slot(voter);
    const earlier = this.#votes.get(key) ?? candidate;
    this.#votes.set(key, candidate);
    if (earlier !== candidate) {
      this.fail("oneVote", `server ${voter} votes for ${earlier} and for ${candidate} in term ${term}`);
    }

    const { hardState, term: durableTerm } = this.disk(voter);
    if (durableTerm > term || (durableTerm === term && hardState?.[HardStateAt.votedFor] === candidate)) return;
    this.fail(
      "saidDurable",
      `server ${voter} votes for ${candidate} in term ${term}; durable are term and vote ${String(hardState)}`,
    );
  }

  #checkAcknowledged(server: number, index: number, { log, term: termInMemory }: RaftState): void {
    // The entry cannot be looked up if a snapshot has replaced it.
    if (index <= log.lastIncludedIndex) return;
    // The reply has the disk's term, but the memory may be in a later one, whose leader has replaced the entry there.
    if (termInMemory !== this.disk(server).term) return;
    if (!this.disk(server).holds(index, log.termAt(index) ?? -1)) {
      this.fail("saidDurable", `server ${server} acknowledges entries up to ${index} that are not durable`);
    }
  }

  #boot(server: number): Boot {
    return this.#boots[server] as Boot;
  }
}
