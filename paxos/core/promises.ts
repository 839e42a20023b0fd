// The acceptor of Multi-Paxos. It answers a Prepare with a promise (phase 1b), and an Accept with votes (phase 2b).
// Both are durable before the reply leaves. A probe is a Prepare that only asks whether it would succeed, like Raft's
// pre-vote.
//
// Example: an acceptor has voted for "x" in instance 7 and ballot 1. It promises ballot 2, and reports that vote, so
// the new leader proposes "x" again. From then on it refuses every Accept of ballot 1.

import { KvraftError } from "../../runtime/index.js";
import { RefusedMessageError, type Entry } from "../../consensus/core/index.js";
import { proposerOf } from "./ballots.js";
import { learnFromLeader } from "./learner.js";
import { MAX_PREPARE_TIMEOUTS, type PaxosState } from "./state.js";
import type { Accept, AcceptReply, InstanceVote, Prepare, PrepareReply } from "./messages.js";

/** Rejects a message whose ballot belongs to a proposer other than its sender. */
export function checkProposer(ballot: number, sender: number): void {
  if (proposerOf(ballot) === sender) return;
  throw new RefusedMessageError(`server ${sender} uses ballot ${ballot}, which is server ${proposerOf(ballot)}'s`);
}

/** Phase 1b: promises not to vote in lower ballots, and reports the votes cast so far. */
export function handlePrepare(state: PaxosState, request: number, message: Prepare): void {
  checkProposer(message.ballot, message.sender);
  const granted = decidePromise(state, message);
  if (message.probe) return answerProbe(state, request, message, granted);
  if (!granted) return state.reply(request, makePrepareReply(state, message, granted, [], 0));

  const isNew = message.ballot > state.term;
  if (isNew) state.becomeFollower(message.ballot, null);

  // The proposer fetches chosen values as a learner. It needs every vote after the commit index.
  const from = Math.max(message.from, state.commitIndex + 1);
  const votes = state.log.votesFrom(from, state.log.lastIndex, state.config.maxAppendBytes);

  // A long promise is sent in pages. `next` is the first instance of the next page, or 0 if this is the last.
  const last = votes.at(-1)?.instance ?? state.log.lastIndex;
  const next = last < state.log.lastIndex ? last + 1 : 0;

  // Put off this server's own election while the proposer collects its promises, page by page. Otherwise two servers
  // with slow promises would livelock, preempting each other with new ballots forever. The wait is shorter than the
  // proposer's own, because the proposer may have crashed.
  if (isNew || next !== 0) state.waitForPromises(MAX_PREPARE_TIMEOUTS / 4);
  state.reply(request, makePrepareReply(state, message, granted, votes, next));
}

/**
 * Answers a probe, which shows that its sender suspects the leader. If this server does too, it may be sending probes
 * of its own before its election timer fires (`earlyElection`).
 */
function answerProbe(state: PaxosState, request: number, message: Prepare, granted: boolean): void {
  if (granted) {
    // Stop probing, so that the two do not compete. If both are already probing, the lower id carries on.
    state.stopPreVotesInFavorOf(message.sender);
  } else {
    // The sender may now grant a probe that it refused earlier.
    state.earlyElection?.resume(state.now);
  }

  // A probe promises nothing, so its reply does not wait for the votes that a slow disk is syncing. If it did, this
  // server's own timer would fire meanwhile, and the two proposers would duel.
  state.replyAfterHardState(request, makePrepareReply(state, message, granted, [], 0));
}

function makePrepareReply(
  state: PaxosState,
  { ballot: requestBallot, probe }: Prepare,
  granted: boolean,
  votes: readonly InstanceVote[],
  next: number,
): PrepareReply {
  const { term: ballot, commitIndex, membersIndex } = state;
  const reply = { type: "prepareReply", ballot, requestBallot, probe, granted, commitIndex, votes, next } as const;
  return membersIndex === 0 ? reply : { ...reply, membersIndex };
}

/** Returns whether to grant a Prepare or a probe. */
function decidePromise(
  state: PaxosState,
  { ballot, from, handover, membersIndex = 0, probe, sender }: Prepare,
): boolean {
  if (ballot < state.term) return false;

  // A promise omits the chosen instances. A proposer with older members would miss the membership change among them
  // (stop-sign.ts), and go on with a majority of the old members.
  if (membersIndex < state.membersIndex) return false;

  // Refusing is always safe. An acceptor with a live leader refuses higher ballots, unless they come from that leader
  // or from its leadership transfer. A delayed transfer from an earlier ballot does not count.
  const isLeaderApproved = sender === state.leader || (handover !== 0 && handover === state.term);
  if (ballot > state.term && !isLeaderApproved && state.leaderIsAlive()) return false;

  // If this server's last promise is still waiting for a slow disk, that ballot may yet succeed, so encourage no rival.
  const isSyncingPromise = state.isSyncingVote;
  if (probe && isSyncingPromise) return false;

  // A real Prepare is granted at this point. A probe must meet two more conditions:
  // - Its ballot is higher than the promised one.
  // - Its sender would not first need this server's snapshot. Otherwise another server can lead sooner.
  return !probe || (ballot > state.term && from > state.log.lastIncludedIndex);
}

/** Phase 2b: votes unless a higher ballot was promised. The acceptor need not have received this ballot's Prepare. */
export function handleAccept(state: PaxosState, request: number, message: Accept): void {
  const { ballot, sender, seq, first, entries } = message;
  checkProposer(ballot, sender);
  const isAccepted = ballot >= state.term;
  if (isAccepted) {
    checkValues(state, message);
    reserveMemoryAfterHole(state, message);
    state.followLeader(ballot, sender);
    vote(state, message);
    learnFromLeader(state, message);
  }

  const isHeartbeat = entries.length === 0;
  const reply: AcceptReply = {
    type: "acceptReply",
    ballot: state.term,
    seq,
    readContext: isAccepted ? message.readContext : 0,
    first,
    // A refusal carries the higher ballot. If the sender has meanwhile become the leader of that very ballot, only the
    // count of 0 keeps it from taking the refusal for votes.
    count: isAccepted ? entries.length : 0,
    // A heartbeat's reply may leave before the votes are durable, so it reports only the durable part.
    commitIndex: isHeartbeat ? Math.min(state.commitIndex, state.durableIndex) : state.commitIndex,
    wholeTo: state.log.wholeTo,
  };

  // A heartbeat's reply need not wait for the votes to be durable, only for the promise and the current members. The
  // leader takes the reported commit index as proof that this server will still know those members after a restart.
  const mayReplyEarly = isHeartbeat && state.durableWrite >= state.membersWrite;
  if (mayReplyEarly) {
    state.replyAfterHardState(request, reply);
  } else {
    state.reply(request, reply);
  }
}

/**
 * An acceptor that lags by more instances than this must catch up before it votes. This bounds the holes in its log,
 * which other code iterates over.
 */
const MAX_AHEAD = 2 ** 20;

/** Rejects an Accept that is too far ahead, or that conflicts with a chosen value or with a vote in the same ballot. */
function checkValues({ commitIndex, log }: PaxosState, { ballot, entries, first }: Accept): void {
  if (entries.length > 0 && first > commitIndex + MAX_AHEAD) {
    throw new RefusedMessageError(`instance ${first} is too far ahead of ${commitIndex}, this server's commit index`);
  }

  // An entry's `term` is the ballot that first proposed it, so within an instance, equal terms mean the same value.
  for (const [i, { term }] of entries.entries()) {
    const before = log.voteAt(first + i);
    if (before === undefined || before.entry.term === term) continue;

    // A different value may replace a vote of a lower ballot, unless the instance is already chosen.
    if (before.ballot < ballot && first + i > commitIndex) continue;
    throw new RefusedMessageError(
      `ballot ${ballot} proposes another value for instance ${first + i} than ballot ${before.ballot}`,
    );
  }
}

/**
 * Counts the bytes of the votes after a hole in the log, and refuses such votes once they would fill the memory. Only
 * the values that this server knows to be chosen can be dropped from memory, and a hole stops its commit index, so it
 * must catch up first.
 */
function reserveMemoryAfterHole(state: PaxosState, { entries, first }: Accept): void {
  const { log, memoryBytes } = state;
  // The log has no hole up to `wholeTo`. `bytesBehindHole` counts the votes in the instances after the first hole.
  if (log.wholeTo >= log.lastIndex) state.bytesBehindHole = 0;

  if (entries.length === 0 || first <= log.wholeTo + 1) return;
  if (state.bytesBehindHole > memoryBytes) {
    throw new KvraftError("BUSY", `this server must learn instance ${log.wholeTo + 1} before it votes in ${first}`);
  }
  for (const { data } of entries) state.bytesBehindHole += data.length;
}

function vote(state: PaxosState, { ballot, entries, first }: Accept): void {
  const { log } = state;
  const votes: InstanceVote[] = [];
  for (let i = 0; i < entries.length; i++) {
    const instance = first + i;
    const entry = entries[i] as Entry;
    // This instance is chosen and in the snapshot, so the leader can only be proposing the same value again.
    if (instance <= log.lastIncludedIndex) continue;
    const before = log.voteAt(instance);
    if (before !== undefined && (before.ballot >= ballot || instance <= state.commitIndex)) continue;

    const fresh = { instance, ballot, entry };
    log.set(fresh);
    votes.push(fresh);
  }
  state.persistVotes(votes);
}
