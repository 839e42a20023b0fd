import { assert, InvalidArgumentError, type SnapshotBlob } from "../../runtime/index.js";
import type { Progress } from "./progress.js";
import { isSpare, rest } from "./deferred-replication.js";
import type { ServerState } from "./server-state.js";
import {
  EntryType,
  type LeaderCommit,
  type Message,
  type ReplicaCore,
  type ReplicaEffect,
  type ReplicaEvent,
  type RequestMessage,
  type ServerStatus,
} from "./types.js";

const NO_DATA = new Uint8Array(0);

/** Clocks may differ in rate by a tenth before a lease is wrong (dissertation §6.4.1 asks for a bound on drift). */
const LEASE_FRACTION = 0.9;

/** The parts of a protocol that differ from engine to engine: how a leader is made, and how it replicates. */
export interface Protocol<Q extends RequestMessage, A extends Message, P extends Progress, S> {
  /** By type of message. Each request is answered with exactly one `reply`. */
  readonly requests: { readonly [T in Q["type"]]: (state: S, request: number, message: Q & { type: T }) => void };
  readonly replies: { readonly [T in A["type"]]: (state: S, from: number, message: A & { type: T }) => void };
  /** A request got no answer; beside what every leader does then. */
  handleUnanswered?(state: S, seq: number): void;

  /** Stands for election in a new term. */
  campaign(state: S): void;
  /** Asks one server for its vote, or in a pre-vote whether it would give it. */
  requestVote(state: S, voter: number): void;
  /** A majority has voted for this server. */
  becomeLeader(state: S): void;

  /** Appends an entry for each of `data` to the leader's log; returns the index of the first. */
  append(state: S, type: EntryType, data: readonly Uint8Array[]): number;
  /** Sends a follower what it lacks, as far as there is room. False where nothing was sent. */
  replicate(state: S, follower: P): boolean;
  /** Sends a follower a message that it can always answer. */
  sendHeartbeat(state: S, follower: P): void;
  /** Sends each follower something. */
  heartbeat(state: S): void;
  /** Commits what a majority has stored. */
  maybeCommit(state: S): void;

  /** Drops the log up to `index`, which the snapshot holds. */
  compactLog(state: S, index: number): void;
  /** The message that asks `target` to take over; null while it is too early for that. */
  handOver(state: S, target: number): Q | null;
}

/**
 * The core of every engine with a stable leader: elections, heartbeats, reads, leases, check-quorum and handing over. An
 * event goes in, the protocol's functions change the state, and what has become possible by that happens at the end.
 */
export class ServerCore<
  Q extends RequestMessage,
  A extends Message,
  P extends Progress,
  S extends ServerState<Q, A, P>,
> implements ReplicaCore<Q, A, S> {
  readonly state: S;
  readonly #protocol: Protocol<Q, A, P, S>;

  constructor(protocol: Protocol<Q, A, P, S>, state: S) {
    this.#protocol = protocol;
    this.state = state;
  }

  get effects(): readonly ReplicaEffect<Q, A>[] {
    return this.state.effects;
  }

  takeEffects(): readonly ReplicaEffect<Q, A>[] {
    const { effects } = this.state;
    if (effects.length > 0) this.state.effects = [];
    return effects;
  }

  describe(): ServerStatus {
    const { state } = this;
    const { me: id, role, term, votedFor, leader, commitIndex, durableIndex, snapshot, log } = state;
    return {
      id,
      role,
      term,
      votedFor,
      leader,
      commitIndex,
      durableIndex,
      lastIncludedIndex: state.snapshotIndex,
      lastIncludedTerm: snapshot?.term ?? 0,
      lastIndex: log.lastIndex,
      lastTerm: log.lastTerm,
      members: state.members.ids,
      isSettled: state.isLeader() && state.isSettled(),
      followers: state.followers.map((progress) => ({
        id: progress.id,
        state: progress.state,
        matchIndex: progress.matchIndex,
        hasStored: progress.hasStored,
        nextIndex: progress.nextIndex,
        inflightMessages: progress.inflightMessages,
        inflightBytes: progress.inflightBytes,
        active: state.isActive(progress),
      })),
    };
  }

  leaderCommit(): LeaderCommit | null {
    const { state } = this;
    const { commitIndex, log } = state;
    if (state.leader === null) return null;
    // A new leader's commit index may be too low until it has committed an entry of its own term.
    const term = commitIndex > log.lastIncludedIndex ? log.entryAt(commitIndex).term : log.lastIncludedTerm;
    if (term !== state.term) return null;
    return {
      index: Math.max(commitIndex, state.knownCommit),
      at: state.isLeader() ? state.now : state.lastLeaderContact,
    };
  }

  deadline(): number {
    const { state } = this;
    if (state.isLeader()) return Math.min(state.heartbeatAt, state.wakeAt, state.transferDeadline);
    return Math.min(state.electionDeadline, state.askAgainAt);
  }

  step(now: number, event: ReplicaEvent<Q, A>): void {
    const state = this.#at(now);
    switch (event.type) {
      case "tick":
        this.#tick();
        break;
      case "request":
        this.#protocol.requests[event.message.type as Q["type"]](state, event.request, event.message);
        break;
      case "reply":
        this.#handleReply(event.from, event.message);
        break;
      case "unanswered":
        this.#handleUnanswered(event.to, event.seq);
        break;
      case "persisted":
        state.markDurable(event.write);
        if (state.isLeader()) this.#protocol.maybeCommit(state);
        break;
    }
    if (state.role === "candidate" || state.role === "precandidate") this.#countVotes();
    if (state.isLeader()) {
      // The target may have just got what it lacked. Later the heartbeats ask again.
      if (state.transferTarget !== null && !state.leaseForfeited) this.#continueTransfer();
      this.#confirmReads();
      // A write that completes at once must not send each proposal of a turn by itself: the caller flushes.
      const isOwnWrite = event.type === "persisted" && !state.reads.hasWaiting;
      if (state.needsFlush && event.type !== "request" && !isOwnWrite) this.flush(now);
    }
    state.persistHardState();
  }

  #at(now: number): S {
    assert(now >= this.state.now, () => `time went back from ${this.state.now} to ${now}`);
    this.state.now = now;
    return this.state;
  }

  #tick(): void {
    const { state } = this;
    if (state.isLeader()) {
      if (state.now >= state.transferDeadline) state.endTransfer(false);
      if (state.now >= state.wakeAt) this.#wakeFollowers();
      if (state.now < state.heartbeatAt) return;
      if (state.config.checkQuorum && !this.#hasQuorumContact()) return state.becomeFollower(state.term, null);
      this.#heartbeat();
      this.#continueTransfer();
    } else if (state.now >= state.electionDeadline) {
      // Dissertation §9.6: first ask whether it would be any use.
      if (state.config.preVote) state.askForVotes("precandidate");
      else this.#protocol.campaign(state);
    } else if (state.now >= state.askAgainAt) {
      this.#requestVotes();
    }
  }

  // ---- elections (§5.2) -------------------------------------------------------------------------------------------------

  #countVotes(): void {
    const { state } = this;
    // A candidate's own vote counts once it is durable, like anybody's. In a pre-vote nothing is promised.
    if (state.role === "precandidate" || state.durableWrite >= state.ownVoteWrite) state.votes.set(state.me, true);
    const result = state.members.voteResult(state.votes);
    if (result === "lost") return state.becomeFollower(state.term, null);
    if (result === "won" && state.role === "candidate") {
      this.#protocol.becomeLeader(state);
      // §8: entries of earlier terms commit together with the first one of this term.
      if (state.config.noopOnElection) this.#append(EntryType.noop, [NO_DATA]);
      return this.#heartbeat();
    }
    if (result === "won") this.#protocol.campaign(state);
    if (state.askAgainAt === -Infinity) this.#requestVotes();
  }

  /**
   * Asks everybody who has not answered; repeated, because requests and answers get lost, in growing pauses, because a server
   * that is cut off would go on for ever.
   */
  #requestVotes(): void {
    const { state } = this;
    state.askAgainAt = state.now + state.askPauseMs;
    state.askPauseMs *= 2;
    // Where losses are told, a question that is only slow must not be asked again: the answer may be large.
    for (const voter of state.config.lossyNetwork ? state.members.others : [...state.unasked]) {
      state.unasked.delete(voter);
      if (!state.votes.has(voter)) this.#protocol.requestVote(state, voter);
    }
  }

  // ---- replication ------------------------------------------------------------------------------------------------------

  propose(now: number, commands: readonly Uint8Array[]): number {
    const state = this.#at(now);
    return state.isLeader() && state.transferTarget === null ? this.#append(EntryType.command, commands) : 0;
  }

  #append(type: EntryType, data: readonly Uint8Array[]): number {
    this.state.needsFlush = true;
    return this.#protocol.append(this.state, type, data);
  }

  flush(now: number): void {
    const state = this.#at(now);
    if (!state.needsFlush) return;
    state.needsFlush = false;
    const isRound = this.#openReadRound();
    for (const follower of state.followers) this.#update(follower, isRound && follower.restsFrom === null);
    if (isRound) this.#confirmReads();
  }

  /** Sends a follower what it lacks, and in a round of reads at least a heartbeat. False where nothing was sent. */
  #update(follower: P, isRound: boolean): boolean {
    const wasSent = this.#protocol.replicate(this.state, follower);
    if (isRound && !wasSent) this.#protocol.sendHeartbeat(this.state, follower);
    return wasSent || isRound;
  }

  #handleReply(from: number, message: A): void {
    const { state } = this;
    const handle = this.#protocol.replies[message.type as A["type"]];
    const follower = state.config.restMs > 0 ? state.progressOf(from) : undefined;
    if (follower === undefined) return handle(state, from, message);
    const { matchIndex: stored, readContext: confirmed, oldestSentAt } = follower;
    handle(state, from, message);
    const hasStored = follower.matchIndex > stored;
    if (hasStored && oldestSentAt < Infinity)
      follower.quickestMs = Math.min(follower.quickestMs, state.now - oldestSentAt);
    if (!hasStored && follower.readContext === confirmed) return;
    // A round of reads says nothing about disks: the server that confirmed it first may be the slowest to store.
    if (isSpare(state, follower)) rest(state, follower, hasStored ? "everything" : (follower.restsFrom ?? "reads"));
    else if (follower.restsFrom !== null) this.#wake(follower);
  }

  #wakeFollowers(): void {
    const { state } = this;
    state.wakeAt = Infinity;
    for (const follower of state.followers) {
      const duty = follower.restsFrom;
      // Its answer will show whether it is needed. Where there was nothing to send, the next entry goes out at once.
      if (duty !== null && this.#wake(follower)) rest(state, follower, duty);
    }
  }

  #wake(follower: P): boolean {
    const { reads } = this.state;
    follower.restsFrom = null;
    return this.#update(follower, reads.isRoundOpen && follower.readContext < reads.context);
  }

  /** Every follower hears something, and everything that went unanswered for too long is sent again. */
  #heartbeat(): void {
    const { state } = this;
    state.heartbeatAt = state.now + state.config.heartbeatMs;
    if (state.config.leaseReads) state.reads.renewLease(state.now);
    for (const follower of state.followers) {
      const isOverdue = state.now - follower.oldestSentAt >= state.config.electionTimeoutMinMs / 2;
      if ((isOverdue && state.config.lossyNetwork) || follower.hasLost) follower.retreat();
    }
    this.#protocol.heartbeat(state);
  }

  /** No answer came. The first time it is sent again at once, then at heartbeat pace: a dead server must not cause a storm. */
  #handleUnanswered(to: number, seq: number): void {
    const { state } = this;
    this.#protocol.handleUnanswered?.(state, seq);
    state.unasked.add(to);
    const follower = state.progressOf(to);
    if (follower === undefined || !follower.isInflight(seq)) return;
    follower.hasLost = true;
    if (follower.failures++ > 0) return;
    follower.retreat();
    this.#protocol.replicate(state, follower);
  }

  /** Dissertation §6.2: a leader that cannot reach a majority must not keep clients waiting, nor protect itself. */
  #hasQuorumContact(): boolean {
    const { config, followers, members, now } = this.state;
    return now - members.majority(now, followers, lastAnswerAt) < config.electionTimeoutMaxMs;
  }

  /** §7. */
  compact(now: number, index: number, data: SnapshotBlob): boolean {
    const state = this.#at(now);
    if (index > state.commitIndex) {
      throw new InvalidArgumentError(`snapshot at ${index} is ahead of the commit index ${state.commitIndex}`);
    }
    if (index <= state.snapshotIndex) return false;
    // Entries that are held back must leave before they are dropped.
    this.#wakeFollowers();
    const { term } = state.log.entryAt(index);
    state.persistSnapshot({ index, term, data, members: state.membersAt(index) }, false, false);
    this.#protocol.compactLog(state, state.droppable());
    return true;
  }

  // ---- reads (dissertation §6.4) ------------------------------------------------------------------------------------------

  read(now: number, read: number): boolean {
    const state = this.#at(now);
    if (!state.isLeader()) return false;
    state.reads.add(read);
    state.needsFlush = true;
    return true;
  }

  /**
   * Opens a round for the waiting reads. True where there is one now: every follower must get a message. False while a
   * round is under way (they share the next), and where none is needed or possible yet.
   */
  #openReadRound(): boolean {
    const { state } = this;
    const { reads } = state;
    if (!reads.hasWaiting || reads.isRoundOpen || !state.isSettled()) return false;
    if (this.#hasLease()) {
      state.effects.push({ type: "readReady", reads: reads.takeWaiting(), index: state.commitIndex });
      return false;
    }
    reads.begin(state.commitIndex, state.now);
    return true;
  }

  /** Releases the reads of every round that a majority has confirmed. */
  #confirmReads(): void {
    const { state } = this;
    const { reads } = state;
    if (reads.hasRounds) {
      const context = state.members.majority(reads.context, state.followers, readContext);
      for (const round of reads.confirm(context)) {
        if (round.reads.length > 0) state.effects.push({ type: "readReady", reads: round.reads, index: round.index });
      }
    }
    if (reads.hasWaiting && !reads.isRoundOpen) state.needsFlush = true;
  }

  /** Counted from when the confirming messages were sent; none while leadership may be on its way to another server. */
  #hasLease(): boolean {
    const { config, leaseForfeited, now, reads } = this.state;
    if (!config.leaseReads || leaseForfeited) return false;
    return now - reads.confirmedStart < config.electionTimeoutMinMs * LEASE_FRACTION;
  }

  // ---- giving leadership away (dissertation §3.10) --------------------------------------------------------------------------

  /**
   * Stops taking proposals, waits until the target can take over, and asks it to. Given up after an election timeout.
   * By default the target is the follower with the longest log of those that answer, the first of equals.
   */
  transfer(now: number, target?: number): boolean {
    const state = this.#at(now);
    if (!state.isLeader()) return false;
    const to = target ?? this.#longestLog()?.id;
    if (to === undefined) return false;
    if (state.progressOf(to) === undefined) {
      throw new InvalidArgumentError(`server ${to} is not a follower of server ${state.me}`);
    }
    state.endTransfer(false);
    state.transferTarget = to;
    state.transferDeadline = now + state.config.electionTimeoutMaxMs;
    this.#wakeFollowers();
    this.#continueTransfer();
    return true;
  }

  #longestLog(): P | undefined {
    let best: P | undefined;
    for (const follower of this.state.followers) {
      if (!this.state.isActive(follower)) continue;
      if (best === undefined || follower.matchIndex > best.matchIndex) best = follower;
    }
    return best;
  }

  /** Asks the target as soon as it is ready, and again at each heartbeat: the message may be lost. */
  #continueTransfer(): void {
    const { state } = this;
    if (state.transferTarget === null) return;
    const message = this.#protocol.handOver(state, state.transferTarget);
    if (message === null) return;
    state.leaseForfeited = true;
    state.send(state.transferTarget, message);
  }

  stepDown(now: number): void {
    const state = this.#at(now);
    if (!state.isLeader()) return;
    state.becomeFollower(state.term, null);
    state.electionDeadline += state.config.electionTimeoutMaxMs;
  }
}

const lastAnswerAt = (follower: Progress): number => follower.lastAnswerAt;
const readContext = (follower: Progress): number => follower.readContext;
