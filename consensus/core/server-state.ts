import { assert, type Random } from "../../runtime/index.js";
import type { Row, StorageWrite, StoredSnapshot } from "../../storage/index.js";
import type { ReplicaConfig } from "./config.js";
import { RefusedMessageError } from "./errors.js";
import { DiskWrites } from "./disk-writes.js";
import { Members, MembersInLog } from "./members.js";
import type { Progress } from "./progress.js";
import { ReadRounds } from "./reads.js";
import { snapshotOf, storedOf } from "./stored-entries.js";
import { IncomingSnapshot } from "./snapshots.js";
import type {
  CoreOptions,
  Entry,
  Message,
  ReplicaEffect,
  ReplicaState,
  RequestMessage,
  Role,
  ServerLog,
  Slice,
  Snapshot,
} from "./types.js";

const NO_ROWS: readonly Row[] = [];

/**
 * The state of one server in any engine with a stable leader, and the steps that all parts of such a protocol share:
 * changing term and role, putting out effects, and keeping track of what is durable. `ServerCore` drives it; an engine
 * adds its log, and the functions that elect and replicate.
 */
export abstract class ServerState<
  Q extends RequestMessage,
  A extends Message,
  P extends Progress,
  L extends ServerLog = ServerLog,
> implements ReplicaState {
  readonly me: number;
  readonly config: Readonly<ReplicaConfig>;
  readonly random: Random;
  readonly log: L;

  /** Who votes: the newest members that the log names, whether committed or not (§6). */
  members: Members;
  readonly #named: MembersInLog;
  /** Those that it was started with count until the log names some. */
  readonly #firstMembers: readonly number[];

  now: number;
  effects: ReplicaEffect<Q, A>[] = [];

  // Persistent (figure 2 of the Raft paper), as last decided; on disk once `durableWrite` has caught up.
  term: number;
  votedFor: number | null;
  snapshot: Snapshot | null;
  #headChanged = false;

  // Volatile, on all servers.
  role: Role = "follower";
  leader: number | null = null;
  commitIndex: number;
  incomingSnapshot: IncomingSnapshot | null = null;
  /** When this server stands for election, unless it hears from a leader or votes for somebody before. */
  electionDeadline = 0;
  /** When a leader last spoke to this server: it protects that leader from elections for a while (§4.2.3). */
  lastLeaderContact = -Infinity;
  /** The highest index that another server has reported as committed. This server's log may end before it. */
  knownCommit = 0;

  // Volatile, on candidates.
  readonly votes = new Map<number, boolean>();
  /** The write that makes this candidate's own vote durable; the vote counts from then on. */
  ownVoteWrite = 0;
  /** When to ask again those that have not answered. -Infinity: they have not been asked yet. */
  askAgainAt = Infinity;
  /** The pause before that; it grows while nobody answers. */
  askPauseMs = 0;
  /** Who was not asked yet, or has not heard it. */
  unasked = new Set<number>();

  // Volatile, on leaders.
  /** All other servers. Empty while this server does not lead. */
  followers: readonly P[] = [];
  heartbeatAt = Infinity;
  /** When the followers that rest are woken. */
  wakeAt = Infinity;
  /** Requests up to this one belong to earlier roles of this server. */
  seqBeforeLeading = 0;
  readonly reads = new ReadRounds();
  /** Entries were appended or reads asked for since the last flush. */
  needsFlush = false;
  transferTarget: number | null = null;
  transferDeadline = Infinity;
  /** The successor may already stand for election, past all protection: no lease until the next term. */
  leaseForfeited = false;

  readonly #writes: DiskWrites;
  /** The last write that brought a new term or vote. */
  #headWrite = 0;

  seq = 0;

  /** `makeLog` makes the log that is stored behind `snapshot`, by a server in `term`. */
  constructor(options: CoreOptions, makeLog: (snapshot: Snapshot | null, term: number) => L) {
    const { head, snapshot } = options.stored;
    this.me = options.me;
    this.config = options.config;
    this.random = options.random;
    this.now = options.now;
    [this.term, this.votedFor] = (head ?? [0, null]) as [number, number | null];
    this.snapshot = snapshot && snapshotOf(snapshot, options.members);
    this.log = makeLog(this.snapshot, this.term);
    this.commitIndex = this.log.lastIncludedIndex;
    this.#writes = new DiskWrites(this.log.lastIndex);
    this.#firstMembers = options.members;
    this.members = new Members(options.members, options.me);
    this.#named = new MembersInLog(this.log);
    this.#updateMembers();
    // A restarted server no longer knows whether it has just promised a leader a lease: it waits one out.
    if (this.config.leaseReads && this.term > 0) this.lastLeaderContact = this.now;
    this.resetElectionTimer();
  }

  /** Whether everything is committed that earlier leaders may have committed. Before that a leader cannot answer reads. */
  abstract isSettled(): boolean;

  /** Whether another server is getting a snapshot from this one. */
  abstract isCatchingUp(): boolean;

  /** The term in which this server would stand for election. */
  abstract nextTerm(): number;

  /** Of a server that this one leads from now on. */
  protected abstract newProgress(id: number): P;

  /** The snapshot ends here. The log may go back further: see `droppable`. */
  get snapshotIndex(): number {
    return this.snapshot?.index ?? 0;
  }

  /**
   * Up to where the log can be dropped. What another server will need once it has its snapshot stays, as long as that is
   * cheaper than another snapshot. One that travels as a single message is not worth it.
   */
  droppable(): number {
    const { config, log, snapshotIndex } = this;
    const snapshotBytes = this.snapshot?.data.length ?? 0;
    const isWorthIt = snapshotBytes > config.snapshotChunkBytes && this.isCatchingUp();
    let bytes = Math.max(isWorthIt ? snapshotBytes : 0, config.keptLogBytes);
    let index = snapshotIndex;
    while (index > log.lastIncludedIndex && bytes > 0) {
      bytes -= log.sizeAt(index);
      if (bytes >= 0) index--;
    }
    return index;
  }

  /** Whether the follower has answered within the last election timeout. */
  isActive(follower: P): boolean {
    return this.now - follower.lastAnswerAt < this.config.electionTimeoutMaxMs;
  }

  get lastWrite(): number {
    return this.#writes.last;
  }

  get durableWrite(): number {
    return this.#writes.durable;
  }

  /** This server has the log on its disk up to here. */
  get durableIndex(): number {
    return this.#writes.index;
  }

  nextSeq(): number {
    return ++this.seq;
  }

  isLeader(): boolean {
    return this.role === "leader";
  }

  progressOf(id: number): P | undefined {
    for (const progress of this.followers) if (progress.id === id) return progress;
    return undefined;
  }

  // ---- terms and roles --------------------------------------------------------------------------------------------

  /** §5.2: a fresh random timeout each time keeps candidates from splitting votes for ever. */
  resetElectionTimer(): void {
    const { electionTimeoutMinMs: min, electionTimeoutMaxMs: max } = this.config;
    this.electionDeadline = this.now + min + this.random.next() * (max - min);
  }

  setTerm(term: number, votedFor: number | null): void {
    assert(
      term > this.term || (term === this.term && this.votedFor === null),
      () => `vote changed within term ${term}`,
    );
    if (term > this.term) this.effects.push({ type: "state" });
    this.term = term;
    this.votedFor = votedFor;
    this.#headChanged = true;
  }

  setRole(role: Role, leader: number | null): void {
    if (this.role === role && this.leader === leader) return;
    this.role = role;
    this.leader = leader;
    this.effects.push({ type: "state" });
  }

  /**
   * Follows `leader` (or nobody yet) in `term`. Within a term the vote stays as it was. The election timer of followers and
   * candidates keeps running: only a message of the leader or a granted vote resets it.
   */
  becomeFollower(term: number, leader: number | null): void {
    assert(term >= this.term, () => `term going back from ${this.term} to ${term}`);
    const isNewTerm = term > this.term;
    if (isNewTerm) this.setTerm(term, null);
    if (this.isLeader()) this.#endLeadership(isNewTerm);
    this.askAgainAt = Infinity;
    this.setRole("follower", leader);
  }

  /** Somebody has told of `term`: a later one ends whatever this server was doing. */
  observeTerm(term: number): void {
    if (term > this.term) this.becomeFollower(term, null);
  }

  /** Follows the sender of a leader's message. False where the message is from an earlier term. */
  followLeader(term: number, leader: number): boolean {
    if (term < this.term) return false;
    if (term === this.term && this.isLeader()) {
      throw new RefusedMessageError(`server ${leader} claims to lead term ${term}, which server ${this.me} leads`);
    }
    this.becomeFollower(term, leader);
    this.lastLeaderContact = this.now;
    this.resetElectionTimer();
    return true;
  }

  /** §4.2.3: a server that hears from a leader keeps it; otherwise one that was cut off would depose it on its return. */
  leaderIsAlive(): boolean {
    return this.isLeader() || this.now - this.lastLeaderContact < this.config.electionTimeoutMinMs;
  }

  /** Begins to ask for votes; `ServerCore` sends the questions at the end of the step. */
  askForVotes(role: "precandidate" | "candidate"): void {
    this.setRole(role, null);
    this.votes.clear();
    this.resetElectionTimer();
    this.askAgainAt = -Infinity;
    this.askPauseMs = this.config.heartbeatMs;
    this.unasked = new Set(this.members.others);
  }

  /** §5.2: a new term, and a vote for oneself, which like any vote counts once it is durable. */
  campaign(): void {
    this.setTerm(this.nextTerm(), this.me);
    this.persistHardState();
    this.ownVoteWrite = this.lastWrite;
    this.askForVotes("candidate");
  }

  /** Whether this server is asking for votes in `term`, or in a pre-vote for it: answers to earlier campaigns do not count. */
  isAsking(term: number, preVote: boolean): boolean {
    if (preVote) return this.role === "precandidate" && term === this.nextTerm();
    return this.role === "candidate" && term === this.term;
  }

  /** §5.2: the votes of a majority are in. */
  lead(): void {
    assert(this.role === "candidate", () => `a ${this.role} cannot become leader`);
    assert(this.durableWrite >= this.ownVoteWrite || this.votes.size > 1, "leads without a durable majority");
    this.setRole("leader", this.me);
    this.askAgainAt = Infinity;
    this.leaseForfeited = false;
    this.seqBeforeLeading = this.nextSeq();
    this.meetFollowers();
  }

  /** A leader begins anew with everybody when the members change: what counts is said to these members. */
  protected meetFollowers(): void {
    this.followers = this.members.others.map((id) => this.newProgress(id));
  }

  #endLeadership(isNewTerm: boolean): void {
    this.resetElectionTimer();
    this.followers = [];
    this.heartbeatAt = this.wakeAt = Infinity;
    this.needsFlush = false;
    const lost = this.reads.reset();
    if (lost.length > 0) this.effects.push({ type: "readLost", reads: lost });
    this.endTransfer(isNewTerm);
    // The next leader must not find this server protecting itself.
    this.lastLeaderContact = -Infinity;
  }

  endTransfer(ok: boolean): void {
    if (this.transferTarget === null) return;
    this.transferTarget = null;
    this.transferDeadline = Infinity;
    this.effects.push({ type: "transfer", ok });
  }

  /**
   * The sender of an answer from `term` to request `seq`, if the answer belongs to this very leadership; otherwise
   * undefined. An answer from a later term ends the leadership.
   */
  acceptAnswer(from: number, term: number, seq: number): P | undefined {
    if (term > this.term) {
      this.becomeFollower(term, null);
      return undefined;
    }
    // After a restart the requests are numbered from 1 again: the term shows that an answer is older.
    if (!this.isLeader() || term < this.term) return undefined;
    // The term is the follower's, which may refuse in our present term what we sent in an earlier one.
    if (seq <= this.seqBeforeLeading) return undefined;
    const progress = this.progressOf(from);
    if (progress === undefined) return undefined;
    progress.lastAnswerAt = this.now;
    progress.failures = 0;
    return progress;
  }

  /**
   * The answer to request `seq` says that the follower lacks entries which it had acknowledged. False where the answer was only
   * overtaken. Otherwise the follower has lost data: that is reported, and it counts as if it had stored nothing.
   */
  noteAmnesia(progress: P, seq: number): boolean {
    if (seq <= progress.matchSeq) return false;
    this.effects.push({ type: "amnesia", server: progress.id, index: progress.matchIndex });
    progress.matchIndex = 0;
    progress.matchSeq = this.seq;
    return true;
  }

  /** What has arrived so far of a snapshot of `size` bytes. Whatever came of another one is forgotten. */
  incomingFrom(source: number, index: number, size: number): IncomingSnapshot {
    const known = this.incomingSnapshot;
    if (known?.source === source && known.index === index) return known;
    return (this.incomingSnapshot = new IncomingSnapshot(source, index, size));
  }

  advanceCommit(index: number): void {
    assert(index <= this.log.lastIndex, () => `commit ${index} beyond the log's end ${this.log.lastIndex}`);
    if (index <= this.commitIndex) return;
    this.commitIndex = index;
    this.effects.push({ type: "commit", index });
  }

  /** The members after entry `index`. */
  membersAt(index: number): readonly number[] {
    return this.#named.at(index) ?? this.snapshot?.members ?? this.#firstMembers;
  }

  #updateMembers(): void {
    const ids = this.membersAt(Infinity);
    if (String(ids) === String(this.members.ids)) return;
    this.members = new Members(ids, this.me);
    if (this.isLeader()) this.meetFollowers();
  }

  // ---- effects ------------------------------------------------------------------------------------------------------

  send(to: number, message: Q, after = 0, slice?: Slice): void {
    if (slice === undefined) this.effects.push({ type: "send", after, to, message });
    else this.effects.push({ type: "send", after, to, message, slice });
  }

  /** An answer is a promise: it leaves once everything that was decided before it is durable. */
  reply(request: number, message: A, slice?: Slice): void {
    this.persistHardState();
    const after = this.lastWrite;
    if (slice === undefined) this.effects.push({ type: "reply", after, request, message });
    else this.effects.push({ type: "reply", after, request, message, slice });
  }

  /**
   * Answers a leader that has sent no entries. That promises no more than the term, so it need not wait for megabytes on their
   * way to the disk: the leader would take this server for dead. It may tell of the log up to `durableIndex`.
   */
  replyToHeartbeat(request: number, message: A): void {
    this.persistHardState();
    this.effects.push({ type: "reply", after: this.#headWrite, request, message });
  }

  persistHardState(): void {
    if (this.#headChanged) this.persist(null, false, 0, 0, NO_ROWS);
  }

  /** Stores entries from `firstIndex` on. `isCut`: the log went on there with others. */
  persistEntries(firstIndex: number, entries: readonly Entry[], isCut: boolean): void {
    this.persist(null, false, isCut ? firstIndex : 0, firstIndex, entries);
    this.logChanged(firstIndex, entries);
  }

  /**
   * `isForeign`: the log may not lead up to the snapshot, which came from another server. `isCut`: it begins anew behind it.
   */
  persistSnapshot(snapshot: Snapshot, isForeign: boolean, isCut: boolean): void {
    this.snapshot = snapshot;
    this.persist(storedOf(snapshot), isForeign, isCut ? snapshot.index + 1 : 0, 0, NO_ROWS);
    this.#awaitLog(isForeign ? 1 : Infinity);
    this.#updateMembers();
  }

  /** What storage keeps beside the log: term and vote first. Null where the next write need not bring it. */
  protected head(isChanged: boolean): Row | null {
    return isChanged ? [this.term, this.votedFor] : null;
  }

  protected persist(
    snapshot: StoredSnapshot | null,
    isForeign: boolean,
    cutFrom: number,
    firstIndex: number,
    rows: StorageWrite["rows"],
  ): void {
    const write = ++this.#writes.last;
    const head = this.head(this.#headChanged);
    if (this.#headChanged) this.#headWrite = write;
    this.#headChanged = false;
    this.effects.push({ type: "persist", write, head, snapshot, isForeign, cutFrom, firstIndex, rows });
  }

  /** The log holds `entries` from `firstIndex` on, and the last write stores them. There may be holes. */
  protected logChanged(firstIndex: number, entries: readonly (Entry | undefined)[]): void {
    this.#awaitLog(firstIndex);
    if (this.#named.note(firstIndex, entries)) this.#updateMembers();
  }

  /** The last write stores the log from `firstIndex` on as it is now. */
  #awaitLog(firstIndex: number): void {
    this.#writes.awaitLog(firstIndex, this.log.lastIndex);
  }

  /** All writes up to `write` are durable. */
  markDurable(write: number): void {
    this.#writes.markDurable(write);
  }
}
