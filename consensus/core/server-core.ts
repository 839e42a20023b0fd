// The part of a core (a consensus algorithm's logic, without I/O) that Raft and Multi-Paxos share. Time and randomness
// are among its inputs, so the same inputs give the same effects. Raft's own rules are plugged in by raft/core/core.ts;
// for a command, read raft/core/leader.ts next: `propose` calls its `append`, and `flush` its `sendAppends` (as
// `replicate`). For a read, go on to leader-reads.ts.
//
// The driver (../driver.ts) calls the core, and performs the effects that it queues: disk writes, messages and
// notifications. `ReplicaCore` in types.ts documents the public methods. Members with a key like `[Internal.suspend]`
// are named by symbols, which keeps them out of the published API.

import { assert, Internal, InvalidArgumentError, type SnapshotBlob } from "../../runtime/index.js";
import { confirmReads, openReadRound } from "./leader-reads.js";
import type { Progress } from "./progress.js";
import { isOutsideQuorum, defer } from "./deferred-replication.js";
import { EarlyElection } from "./early-election.js";
import { checkChange } from "./member-changes.js";
import { encodeMembers, isSameList, type MemberList } from "./member-list.js";
import { ResidentWindow } from "./paged-entries.js";
import type { Protocol } from "./protocol.js";
import { isOverdue, onAcknowledged, onOverdue } from "./retransmission.js";
import { measureRoundTrip, originalSendTime } from "./round-trips.js";
import { VOTES_NOT_REQUESTED, type ServerState } from "./server-state.js";
import { statusOf } from "./status.js";
import { pickSuccessor, Transfer } from "./transfer.js";
import {
  EntryType,
  type LeaderCommit,
  type Message,
  type ReplicaCore,
  type ReplicaEffect,
  type ReplicaEvent,
  type RequestMessage,
  type ServerStatus,
  type TransferOptions,
} from "./types.js";

const NO_DATA = new Uint8Array(0);

/**
 * The deterministic step function that Raft and Multi-Paxos share.
 *
 * `step` dispatches an event to the protocol's handlers, which update the state and queue effects. It then does
 * whatever the event has made possible: count votes, confirm reads, continue a transfer and persist the hard state.
 * This class also owns the timers and the extensions that do not depend on the protocol: retries, check-quorum,
 * ReadIndex, leases and leadership transfer. Section numbers refer to the Raft paper, unless they name Ongaro's
 * dissertation. `Q` is the type of the protocol's requests, `A` of its replies, `P` of a follower's progress and `S` of
 * the state.
 *
 * Example: on a leader, `propose` appends an entry and queues a `persist` effect, and `flush` queues a `send` for each
 * follower. The driver feeds the results back as `persisted` and `reply` events. The step that completes a majority
 * queues a `commit` effect.
 */
export class ServerCore<
  Q extends RequestMessage,
  A extends Message,
  P extends Progress,
  S extends ServerState<Q, A, P>,
> implements ReplicaCore<Q, A, S> {
  readonly state: S;
  readonly #protocol: Protocol<Q, A, P, S>;
  /** Drops the data of old entries from memory. It is null if the whole log stays in memory. */
  readonly #residentEntries: ResidentWindow | null;
  /** A suspended server is a follower that starts no election. */
  #isSuspended = false;

  constructor(protocol: Protocol<Q, A, P, S>, state: S) {
    this.#protocol = protocol;
    this.state = state;
    this.#residentEntries = state.memoryBytes === Infinity ? null : new ResidentWindow(state.log, state.memoryBytes);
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
    return statusOf(this.state);
  }

  /**
   * Returns the leader's commit index as far as this server knows it, and the time `at` which the leader last reported
   * it. The driver measures this server's lag with it. Returns null if the index is unknown.
   */
  leaderCommit(): LeaderCommit | null {
    const { state } = this;
    const { commitIndex, log } = state;
    if (state.leader === null) return null;

    // A new leader's commit index may be too low until it has committed an entry of its own term.
    const term = commitIndex > log.lastIncludedIndex ? log.entryAt(commitIndex).term : log.lastIncludedTerm;
    if (term !== state.term) return null;

    // A follower that has only received a snapshot since its start knows nothing of the entries after it.
    const at = state.isLeader() ? state.now : state.commitReportedAt;
    if (at === -Infinity) return null;

    // `knownCommit` is what the leader has reported. It is ahead of `commitIndex` while this server lacks entries.
    return { index: Math.max(commitIndex, state.knownCommit), at };
  }

  /** Returns the time at which the earliest timer fires. */
  deadline(): number {
    const { state } = this;
    if (!state.isLeader()) {
      return Math.min(state.electionDeadline, state.voteRetryAt, state.earlyElection?.dueAt ?? Infinity);
    }
    return Math.min(state.heartbeatAt, state.nextBatchAt, state.transferDeadline, state.notices.dueAt);
  }

  step(now: number, event: ReplicaEvent<Q, A>): void {
    const state = this.#advanceClock(now);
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

    if (state.role === "candidate" || state.role === "precandidate") this.#continueElection();
    if (state.isLeader()) this.#continueLeading(now, event);

    state.persistHardState();
    this.#residentEntries?.advanceTo(Math.min(state.commitIndex, state.durableIndex));
  }

  /** Does what the event has made possible on a leader. */
  #continueLeading(now: number, event: ReplicaEvent<Q, A>): void {
    const { state } = this;

    // The target of a leadership transfer may have just caught up. Once told to take over, it is reminded only at
    // heartbeats.
    if (state.transfer !== null && !state.transfer.hasToldTarget) this.#continueTransfer();

    confirmReads(state);

    if (state.needsFlush && this.#flushesAfter(event)) this.flush(now);

    state.notices.detectOverlap(now, state.commitIndex, state.log.lastIndex);
    const areNoticesOn = state.notices.update(now, state.commitIndex);
    if (areNoticesOn) this.#sendCommitNotices();
  }

  /**
   * Whether to send the waiting proposals and reads right after this event. Otherwise they wait for the driver, which
   * flushes once per event-loop tick, so that they are sent in batches.
   */
  #flushesAfter(event: ReplicaEvent<Q, A>): boolean {
    switch (event.type) {
      case "tick":
      case "reply":
      case "unanswered":
        return true;
      case "persisted":
        // With synchronous storage, this event follows every proposal, so a flush would send each one separately.
        return this.state.reads.hasWaiting;
      case "request":
        return false;
    }
  }

  #advanceClock(now: number): S {
    assert(now >= this.state.now, () => `time went back from ${this.state.now} to ${now}`);
    this.state.now = now;
    return this.state;
  }

  #tick(): void {
    const { state } = this;
    if (state.isLeader()) {
      this.#tickLeader();
    } else if (state.now >= state.electionDeadline) {
      this.#handleElectionTimeout();
    } else if (state.earlyElection !== null && state.now >= state.earlyElection.dueAt) {
      this.#startEarlyPreVote(state.earlyElection);
    } else if (state.now >= state.voteRetryAt) {
      this.#requestVotes();
    }
  }

  #tickLeader(): void {
    const { state } = this;
    state.transfer?.tick();
    if (state.now >= state.nextBatchAt) this.#sendDeferredBatches();
    if (state.now < state.heartbeatAt) return;

    if (state.config.checkQuorum && !this.#hasQuorumContact()) return state.becomeFollower(state.term, null);
    this.#heartbeat();
    this.#continueTransfer();
  }

  // ---- elections (§5.2) ---------------------------------------------------------------------------------------------

  #handleElectionTimeout(): void {
    const { state } = this;
    if (this.#isSuspended) return state.resetElectionTimer();
    // A slow disk is still writing this server's term or vote, so the last election is not over yet.
    if (state.isSyncingVote) return state.postponeElection();

    state[Internal.electionReason] = "timeout";
    if (state.isVoter) return this.#protocol.handleElectionTimeout(state);

    // A server that is not a voter never campaigns. It only forgets its silent leader.
    state.becomeFollower(state.term, null);
    state.resetElectionTimer();
  }

  /** Schedules an early pre-vote on a hint that `leader` has died, unless it has sent a message after time `since`. */
  [Internal.suspectLeader](now: number, leader: number, since: number): void {
    const state = this.#advanceClock(now);

    // The hint makes this server grant votes although it has just heard from its leader, which would break that
    // leader's read lease. Without pre-vote, one follower's wrong hint would depose a working leader.
    if (state.config.leaseReads || !state.config.preVote) return;
    if (state.role !== "follower" || state.leader !== leader || state.lastLeaderContact > since) return;

    state.earlyElection ??= new EarlyElection(now, state.config, state.random);
  }

  #startEarlyPreVote(early: EarlyElection): void {
    const { state } = this;
    early.scheduleRetry(state.now);
    if (this.#isSuspended || !state.isVoter || state.isSyncingVote) return;

    state[Internal.electionReason] = "leader_crashed";
    // The election timer keeps running, so that a pre-vote which fails delays nothing.
    const { electionDeadline } = state;
    state.startElection("precandidate");
    state.electionDeadline = electionDeadline;
  }

  /** Lets the protocol count the votes, then sends the first messages of the new role, if any. */
  #continueElection(): void {
    const { state } = this;
    this.#protocol.countVotes(state);
    if (state.isLeader()) return this.#announceLeadership();

    const hasJustBegunCampaign = state.voteRetryAt === VOTES_NOT_REQUESTED;
    if (hasJustBegunCampaign) this.#requestVotes();
  }

  /**
   * Sends a new leader's first heartbeat, with a no-op entry if configured, which commits the entries of earlier terms
   * (§8).
   */
  #announceLeadership(): void {
    if (this.state.config.noopOnElection) this.#append(EntryType.noop, [NO_DATA]);
    this.#heartbeat();
  }

  /**
   * Requests a vote from every server that has not replied. Requests are retried because messages get lost, with
   * exponential backoff because a partitioned server would retry forever.
   */
  #requestVotes(): void {
    const { state } = this;
    state.voteRetryAt = state.now + state.voteBackoffMs;
    state.voteBackoffMs *= 2;

    // A lossy network drops messages silently, so ask every voter again. Any other network reports its losses, so ask
    // again only after a loss. A request that is merely slow may have a large reply (a Paxos promise).
    const votersToAsk = state.config.lossyNetwork ? state.members.others : [...state.votersToRequest];
    for (const voter of votersToAsk) {
      state.votersToRequest.delete(voter);
      if (!state.votes.has(voter)) this.#protocol.requestVote(state, voter);
    }
  }

  // ---- replication --------------------------------------------------------------------------------------------------

  /**
   * Appends commands to the leader's log. Returns the index of the first, or 0 if this server takes no commands now.
   */
  propose(now: number, commands: readonly Uint8Array[]): number {
    const state = this.#advanceClock(now);
    if (!state.isLeader() || state.transfer?.isHandingOver) return 0;
    return this.#append(EntryType.command, commands);
  }

  changeMembers(now: number, next: MemberList): boolean {
    const state = this.#advanceClock(now);
    if (!state.isLeader()) return false;
    checkChange(state, next);
    if (isSameList(next, state.members.list)) return true;

    state.needsFlush = true;
    if (this.#protocol.proposeMembers === undefined) {
      this.#append(EntryType.members, [encodeMembers(next)]);
    } else {
      this.#protocol.proposeMembers(state, encodeMembers(next));
    }
    return true;
  }

  #append(type: EntryType, data: readonly Uint8Array[]): number {
    this.state.needsFlush = true;
    return this.#protocol.append(this.state, type, data);
  }

  /** Sends the messages for all proposals and reads since the last flush. */
  flush(now: number): void {
    const state = this.#advanceClock(now);
    if (!state.needsFlush) return;
    state.needsFlush = false;

    // A new ReadIndex round needs a message to each follower. Followers that are deferred, because the quorum does not
    // need them (deferred-replication.ts), get theirs with their next batch.
    const hasNewRound = openReadRound(state);
    for (const follower of state.followers) {
      this.#replicateOrHeartbeat(follower, hasNewRound && follower.deferred === null);
    }

    // A leader that is the only voter is a majority by itself, and gets no reply that would confirm the round.
    if (hasNewRound) confirmReads(state);
  }

  /**
   * Sends a follower the entries it lacks. If none can be sent and `mustSend` is true, sends a heartbeat instead.
   * Returns whether anything was sent.
   */
  #replicateOrHeartbeat(follower: P, mustSend: boolean): boolean {
    const wasSent = this.#protocol.replicate(this.state, follower);
    if (mustSend && !wasSent) this.#protocol.sendHeartbeat(this.state, follower);
    return wasSent || mustSend;
  }

  /** Passes a reply to the protocol's handler. A leader then acts on the progress that the follower has made. */
  #handleReply(from: number, message: A): void {
    const { state } = this;
    const handle = this.#protocol.replies[message.type as A["type"]];
    const follower = state.progressOf(from);
    if (follower === undefined) return handle(state, from, message);

    // The handler updates the follower's progress, so take the values from before the reply.
    const { matchIndex: matchIndexBefore, readContext: readRoundBefore, inflightBytes: bytesBefore } = follower;
    const originalSentAt = originalSendTime(state, follower);
    const latestCopySentAt = follower.oldestSentAt;
    handle(state, from, message);

    const hasStored = follower.matchIndex > matchIndexBefore;
    measureRoundTrip(state, follower, matchIndexBefore, originalSentAt, latestCopySentAt);
    if (hasStored) onAcknowledged(state, follower, bytesBefore - follower.inflightBytes, latestCopySentAt);

    // If the follower is the target of a leadership transfer, it may have caught up.
    state.transfer?.checkProgress(follower);

    // A reply that makes progress shows whether the quorum needs this follower.
    const hasConfirmedReads = follower.readContext !== readRoundBefore;
    if (hasStored || hasConfirmedReads) this.#updateDeferral(follower, hasStored);
  }

  /**
   * Starts or stops deferring a follower that has just replied. While the quorum does not need a follower, the leader
   * delays its messages, and sends them in batches. `hasStored` is true if the reply acknowledged new entries, and
   * false if it only confirmed a ReadIndex round.
   */
  #updateDeferral(follower: P, hasStored: boolean): void {
    const { state } = this;
    if ((state.config.followerBatchMs ?? 0) === 0) return;

    const isNeeded = !isOutsideQuorum(state, follower);
    if (isNeeded) {
      if (follower.deferred !== null) this.#endDeferral(follower);
    } else if (hasStored) {
      defer(state, follower, "everything");
    } else {
      // After a ReadIndex reply, start to delay only the read rounds: the follower that confirms reads first may be the
      // slowest to store entries. A deferral that is in effect stays as it is.
      defer(state, follower, follower.deferred ?? "reads");
    }
  }

  /** Sends each deferred follower the messages that the leader has delayed. */
  #sendDeferredBatches(): void {
    const { state } = this;
    state.nextBatchAt = Infinity;
    for (const follower of state.followers) {
      const deferral = follower.deferred;
      if (deferral === null) continue;

      // After sending a follower its batch, keep batching; its reply will show whether the quorum needs it. If there
      // was nothing to send, stop batching, so that its next entry goes out immediately.
      const wasSent = this.#endDeferral(follower);
      if (wasSent) defer(state, follower, deferral);
    }
  }

  /** Stops deferring a follower, and sends it what was delayed. Returns whether anything was sent. */
  #endDeferral(follower: P): boolean {
    const { reads } = this.state;
    follower.deferred = null;
    const hasMissedReadRound = reads.isRoundOpen && follower.readContext < reads.context;
    return this.#replicateOrHeartbeat(follower, hasMissedReadRound);
  }

  /**
   * For `durationMs`, tells the followers of each commit without waiting for the next heartbeat (commit-notices.ts).
   */
  announceCommits(now: number, durationMs: number): void {
    const state = this.#advanceClock(now);
    if (!state.isLeader()) return;
    state.notices.request(now + durationMs, state.commitIndex);
    this.#sendDeferredBatches();
    this.#sendCommitNotices();
  }

  /**
   * Sends the commit index to each follower that is owed it: with pending entries if possible, or else in a heartbeat.
   */
  #sendCommitNotices(): void {
    for (const follower of this.state.followers) {
      const owed = this.state.notices.owedTo(follower);
      if (follower.sentCommit < owed) this.#protocol.replicate(this.state, follower);
      // `replicate` raises `sentCommit` if it sends entries. If that was not enough, send a heartbeat too.
      if (follower.sentCommit < owed) this.#protocol.sendHeartbeat(this.state, follower);
      follower.sentCommit = Math.max(follower.sentCommit, owed);
    }
  }

  /** Sends every follower a message, and retransmits requests that are lost or overdue. */
  #heartbeat(): void {
    const { state } = this;
    state.heartbeatAt = state.now + state.config.heartbeatMs;
    if (state.config.leaseReads) state.reads.renewLease(state.now);

    for (const follower of state.followers) {
      const mayBeLost = state.config.lossyNetwork && isOverdue(state, follower);
      if (mayBeLost) onOverdue(state, follower);
      // `retreat` abandons the requests in flight, so that the protocol sends their contents again below.
      if (mayBeLost || follower.hasLost) follower.retreat();
    }

    this.#protocol.heartbeat(state);
  }

  /**
   * Retries a lost request: immediately the first time, then once per heartbeat, so a dead server causes no retry
   * storm.
   */
  #handleUnanswered(to: number, seq: number): void {
    const { state } = this;
    this.#protocol.handleUnanswered?.(state, seq);
    // If this server is campaigning, its next retry asks that voter again.
    state.votersToRequest.add(to);

    const follower = state.progressOf(to);
    if (follower === undefined || !follower.isInflight(seq)) return;
    follower.hasLost = true;
    follower.failures++;
    if (follower.failures > 1) return;

    follower.retreat();
    this.#protocol.replicate(state, follower);
  }

  /** Check-quorum (dissertation §6.2). A leader without a majority must not keep clients waiting or block elections. */
  #hasQuorumContact(): boolean {
    const { config, firstRepliesDueAt, members, now, transfer, voters } = this.state;

    // In the last phase of a leadership transfer, the leader has stopped taking writes (`isHandingOver`) and has told
    // the target to campaign. The target is then silent while it syncs its vote. If the leader stepped down because of
    // that silence, it would campaign against its own successor.
    if (transfer?.hasToldTarget && transfer.isHandingOver) return true;
    // If the election was slow, the followers' first replies will be slow too, so a new leader has a grace period.
    if (now < firstRepliesDueAt) return true;
    // `majority` returns the latest time since which a majority has been heard from. The leader counts as heard now.
    return now - members.majority(now, voters, lastReplyAt) < config.electionTimeoutMaxMs;
  }

  // ---- log compaction (§7) ------------------------------------------------------------------------------------------

  /** Persists the service's snapshot and drops the entries that it covers. */
  compact(now: number, index: number, data: SnapshotBlob): boolean {
    const state = this.#advanceClock(now);
    if (index > state.commitIndex) {
      throw new InvalidArgumentError(`snapshot at ${index} is ahead of the commit index ${state.commitIndex}`);
    }
    if (index <= state.snapshotIndex) return false;

    // Send the entries that are batched for a follower before compacting them, or it would need a snapshot.
    this.#sendDeferredBatches();

    // The snapshot is this server's own, not one installed from the leader, so the entries after it stay.
    const { term } = state.log.entryAt(index);
    const snapshot = { index, term, data, ...state.memberHistory.forSnapshot(index) };
    state.persistSnapshot(snapshot, /* isInstalled */ false, /* truncates */ false);

    // The log may retain some entries that the snapshot covers, for followers that lag. `droppable` returns the last
    // index that is not retained.
    this.#protocol.compactLog(state, state.droppable());
    return true;
  }

  /** Drops the entries that `compact` has retained. The driver calls this if storage can no longer read them. */
  dropRetained(): void {
    const { log, snapshotIndex } = this.state;
    if (snapshotIndex > log.lastIncludedIndex) this.#protocol.compactLog(this.state, snapshotIndex);
  }

  /** Stops sending snapshots up to `index` to other servers, because the service has found that they may be wrong. */
  withholdSnapshots(index: number): void {
    this.state.withheldIndex = Math.max(this.state.withheldIndex, index);
  }

  // ---- reads (dissertation §6.4) ------------------------------------------------------------------------------------

  /** Registers a read for the next ReadIndex round. Returns false if this server is not the leader. */
  read(now: number, readId: number): boolean {
    const state = this.#advanceClock(now);
    if (!state.isLeader()) return false;
    state.reads.add(readId);
    state.needsFlush = true;
    return true;
  }

  // ---- leadership transfer (dissertation §3.10) ---------------------------------------------------------------------

  // A transfer has two phases (transfer.ts). First the target catches up, while the leader still takes writes. Then
  // comes the handover: the leader refuses writes, and tells the target to campaign once it has the whole log.

  /** Begins a leadership transfer, which replaces the one in progress. Without a target, the leader picks one. */
  transfer(now: number, target?: number, options: TransferOptions = {}): boolean {
    const state = this.#advanceClock(now);
    if (!state.isLeader()) return false;

    const to = target ?? pickSuccessor(state, options)?.id;
    if (to === undefined) return false;
    const follower = state.progressOf(to);
    if (follower === undefined) throw new InvalidArgumentError(`server ${to} is not a follower of server ${state.me}`);
    if (!state.members.others.includes(to)) throw new InvalidArgumentError(`server ${to} is a learner and cannot lead`);

    // An earlier transfer that is still in progress fails.
    state.endTransfer(/* ok */ false);
    const mayChangeTarget = target === undefined;
    state.transfer = new Transfer(state, follower, mayChangeTarget, options);

    // A caller that can wait for a stalled target passes the callback `keepsWaiting`, which `Transfer` asks later. The
    // handover then begins only once the target has answered a heartbeat, because a paused target would campaign late,
    // with an outdated log. Without the callback, it begins now if the target has caught up.
    const callerCanWait = options.keepsWaiting !== undefined;
    if (callerCanWait) {
      this.#protocol.sendHeartbeat(state, follower);
    } else {
      state.transfer.checkProgress(follower);
    }

    this.#sendDeferredBatches();
    this.#continueTransfer();
    return true;
  }

  /**
   * Tells the target of a leadership transfer to take over, once it is ready. Each heartbeat repeats this, as it may be
   * lost.
   */
  #continueTransfer(): void {
    const { state } = this;
    if (state.transferTarget === null || !state.transfer?.isHandingOver) return;
    const message = this.#protocol.transferRequest(state, state.transferTarget);
    if (message === null) return;

    state.transfer.hasToldTarget = true;
    state.leaseForfeited = true;
    state.send(state.transferTarget, message);
  }

  // ---- other calls from the server's owner --------------------------------------------------------------------------

  /** Replaces the member list with which the log begins, for an owner that learns it only after the start. */
  setFirstMembers(now: number, list: MemberList): void {
    const state = this.#advanceClock(now);
    const hasChanged = state.setFirstMembers(list);
    // A candidate gives up, because it has collected its votes from the members that were just replaced.
    if (hasChanged && state.role !== "follower") state.becomeFollower(state.term, null);
  }

  [Internal.suspend](now: number, isSuspended: boolean): void {
    const state = this.#advanceClock(now);
    this.#isSuspended = isSuspended;
    if (isSuspended) state.becomeFollower(state.term, null);
  }

  /** Gives up leadership, and delays this server's next campaign so that another server gets the first chance. */
  stepDown(now: number): void {
    const state = this.#advanceClock(now);
    if (!state.isLeader()) return;
    state.becomeFollower(state.term, null);
    state.electionDeadline += state.config.electionTimeoutMaxMs;
  }
}

const lastReplyAt = (follower: Progress): number => follower.lastReplyAt;
