// The leader of Multi-Paxos, from the end of phase 1 (prepare.ts) on. It proposes values in consecutive instances,
// sends them to the acceptors in Accept messages (phase 2a), and handles their votes. commit.ts decides when an
// instance is chosen.

import { Internal } from "../../runtime/index.js";
import { makeEntry, type Entry, EntryType } from "../../consensus/core/index.js";
import type { AcceptorProgress } from "./acceptor-progress.js";
import { countVotes } from "./commit.js";
import { VOTE_OVERHEAD_BYTES } from "./instances.js";
import { requestChosen, isLearningStuck, noteChosen } from "./learner.js";
import { prepare } from "./prepare.js";
import type { PaxosState } from "./state.js";
import type { Accept, AcceptReply, InstanceVote, Request } from "./messages.js";

const NO_ENTRIES: readonly Entry[] = [];
const NO_DATA = new Uint8Array(0);

/**
 * Completes phase 1 for all instances, so that each new value needs only phase 2. The leader proposes again every value
 * that the promises reported. It fills the gaps with no-ops: nothing can have been chosen there, and a gap would block
 * all later instances from being applied. It stops at the first membership entry, because later instances may belong to
 * the new members (stop-sign.ts).
 */
export function becomeLeader(state: PaxosState): void {
  // This phase 1 has succeeded, so the next one must not count as its retry (prepare.ts).
  state.preparedAt = -Infinity;
  state.electedAt = state.now;
  state.becomeLeader();

  // The leader proposes only after the last instance known to be chosen, from a promise or its own commit index.
  // `adopted` holds the votes that the promises reported.
  const { adopted, log, term: ballot } = state;
  const lastChosen = Math.max(state.chosenBefore, state.commitIndex);
  state.chosenBefore = lastChosen;

  // Extend the log to the last instance in use, so that new values go after it. That stores no values, so the log may
  // have holes, also at its end.
  let last = Math.max(lastChosen, log.lastIndex);
  for (const instance of adopted.keys()) if (instance > last) last = instance;
  log.extendTo(last);

  const noop = makeEntry(ballot, EntryType.noop, NO_DATA);
  const entries: Entry[] = [];
  for (let i = lastChosen + 1; i <= last && i <= state.stopAt; i++) {
    entries.push(adopted.get(i)?.entry ?? noop);
    if (entries.at(-1)?.type === EntryType.members) state.stopAt = i;
  }

  // `lastProposed` is derived from the log's end and `stopAt`, so it already covers `entries`.
  state.recoveredTo = state.lastProposed;
  adopted.clear();
  voteAsLeader(state, lastChosen + 1, entries);
  if (state.learnFrom !== null) noteChosen(state, lastChosen, state.learnFrom);
}

/** The leader is an acceptor too; its disk write runs in parallel with its messages. */
function voteAsLeader(state: PaxosState, first: number, entries: readonly Entry[]): void {
  const votes: InstanceVote[] = entries.map((entry, i) => ({ instance: first + i, ballot: state.term, entry }));
  for (const vote of votes) state.log.set(vote);
  state.persistVotes(votes);
}

/**
 * Like `propose`, but refuses while a membership change is pending (`stopAt` is set). Returns the instance of the first
 * value, or 0 if it has refused.
 */
export function proposeUnlessStopped(state: PaxosState, type: EntryType, data: readonly Uint8Array[]): number {
  return state.stopAt === Infinity ? propose(state, type, data) : 0;
}

/**
 * Proposes new values in the next unused instances, even while a membership change is pending. Returns the first of
 * those instances.
 */
export function propose(state: PaxosState, type: EntryType, data: readonly Uint8Array[]): number {
  const first = state.log.lastIndex + 1;
  const { term } = state;
  voteAsLeader(
    state,
    first,
    data.map((each) => makeEntry(term, type, each)),
  );
  return first;
}

export function heartbeat(state: PaxosState): void {
  if (isLearningStuck(state)) {
    state[Internal.electionReason] = "timeout";
    return prepare(state);
  }

  requestChosen(state);
  for (const acceptor of state.followers) {
    sendAccepts(state, acceptor);
    // An empty Accept makes the acceptor request the chosen values that it lacks.
    sendHeartbeat(state, acceptor);
  }
}

/**
 * Phase 2a: sends Accepts for unchosen instances while the in-flight window has capacity. Returns whether it sent any.
 */
export function sendAccepts(state: PaxosState, acceptor: AcceptorProgress): boolean {
  const { config, lastProposed, log } = state;
  let sent = false;
  while (acceptor.canSend(config.maxInflightMessages, config.maxInflightBytes)) {
    const first = firstToSend(state, acceptor);
    if (first > lastProposed) break;

    const entries: Entry[] = [];
    let bytes = 0;
    for (let i = first; i <= lastProposed && !hasVoted(state, acceptor, i); i++) {
      const entry = log.entryAt(i);
      const entryBytes = entry.data.length + VOTE_OVERHEAD_BYTES;
      if (bytes + entryBytes > config.maxAppendBytes && entries.length > 0) break;
      entries.push(entry);
      bytes += entryBytes;
    }

    // Remember the last chosen instance that was skipped. The acceptor must fetch it as a learner.
    if (first > acceptor.nextIndex) acceptor.skippedTo = Math.min(first - 1, state.commitIndex);

    const seq = send(state, acceptor, first, entries);
    acceptor.nextIndex = first + entries.length;
    acceptor.sent({ seq, firstIndex: first, lastIndex: acceptor.nextIndex - 1, bytes, sentAt: state.now });
    sent = true;
  }
  return sent;
}

/** Skips chosen instances, which the acceptor fetches as a learner, and instances in which it has already voted. */
function firstToSend(state: PaxosState, acceptor: AcceptorProgress): number {
  let first = Math.max(acceptor.nextIndex, state.commitIndex + 1, state.chosenBefore + 1);
  while (first <= state.log.lastIndex && hasVoted(state, acceptor, first)) first++;
  return first;
}

function hasVoted({ acks }: PaxosState, { bit }: AcceptorProgress, instance: number): boolean {
  return ((acks.get(instance) ?? 0) & bit) !== 0;
}

export function sendHeartbeat(state: PaxosState, acceptor: AcceptorProgress): void {
  send(state, acceptor, state.commitIndex + 1, NO_ENTRIES);
}

function send(state: PaxosState, acceptor: AcceptorProgress, first: number, entries: readonly Entry[]): number {
  const seq = state.nextSeq();

  // While `sentCommit` is below the commit index, the acceptor is due a heartbeat. Only a heartbeat makes it fetch the
  // chosen instances that `sendAccepts` has skipped. So if there are such, an Accept with entries leaves it due.
  const isHeartbeat = entries.length === 0;
  const knowsOfSkipped = acceptor.sentCommit >= acceptor.skippedTo;
  if (isHeartbeat || knowsOfSkipped) acceptor.sentCommit = state.commitIndex;

  const accept: Accept = {
    type: "accept",
    ballot: state.term,
    sender: state.me,
    seq,
    first,
    entries,
    commitIndex: state.commitIndex,
    readContext: state.reads.context,
  };
  state.send(acceptor.id, acceptor.knowsMembers || entries.length > 0 ? accept : withAddress(state, accept));
  return seq;
}

/** Adds the leader's address to a heartbeat. A server that joins or lags needs it to request the chosen values. */
function withAddress({ me, members: { list } }: PaxosState, accept: Accept): Accept {
  const leader = list.members.find(({ id }) => id === me);

  // Generation 0 is the member list that the cluster began with. It is stored as plain ids, without addresses.
  return list.generation === 0 || leader === undefined ? accept : { ...accept, leader };
}

export function handleAcceptReply(state: PaxosState, from: number, message: AcceptReply): void {
  // Take the reply in, and get its sender's progress. There is none if the reply is stale. A reply with a higher ballot
  // has none either, and deposes this leader, because that ballot's proposer may already have more promises.
  const acceptor = state.acceptReply(from, message.ballot, message.seq);
  if (acceptor === undefined) return;

  acceptor.answered(message.seq);
  acceptor.knowsMembers = message.commitIndex >= state.campaignMembersIndex;
  if (message.readContext > acceptor.readContext) acceptor.readContext = message.readContext;

  // `wholeTo` is the last instance before the first hole in the acceptor's log. An acceptor drops votes only when a
  // snapshot covers them, so a hole among the instances that it has acknowledged suggests data loss.
  const lacksAcknowledged = message.wholeTo < acceptor.matchIndex;
  // The reply to a request from before the acknowledgement shows only that messages were reordered.
  if (lacksAcknowledged && acceptor.wasSentAfterMatch(message.seq)) {
    state.recordDataLoss(acceptor);
    forgetVotes(state, acceptor);
  }

  // The acceptor's `matchIndex` advances in two ways. First, it has the chosen values up to its commit index.
  // The requests sent so far, up to `state.seq`, may still get replies that show less, which is then no data loss.
  if (!lacksAcknowledged) acceptor.learned(message.commitIndex, state.seq);

  // Second, it has cast votes in this reply. They also count towards choosing their instances.
  const last = message.first + message.count - 1;
  if (message.count > 0 && last <= state.log.lastIndex) {
    acceptor.voted(message.first, Math.min(last, message.wholeTo), state.seq);
    countVotes(state, acceptor.bit, message.first, last);
  }
  sendAccepts(state, acceptor);
}

/** Discards the votes of an acceptor that has lost its data, and resends all instances that are not chosen yet. */
function forgetVotes({ acks, commitIndex }: PaxosState, acceptor: AcceptorProgress): void {
  for (const [instance, votes] of acks) acks.set(instance, votes & ~acceptor.bit);
  acceptor.retreat();
  acceptor.nextIndex = commitIndex + 1;
}

/**
 * Returns the leadership transfer request once all proposals are chosen, because the successor might miss a value that
 * only a minority has voted for. The successor need not be up to date: phase 1 brings what it lacks.
 */
export function handOver(state: PaxosState, target: number): Request | null {
  if (state.commitIndex < state.log.lastIndex) return null;
  // Send the commit index before the request. Otherwise the successor would ask this server for the last chosen values,
  // and this server may have shut down by then.
  const successor = state.followers.find(({ id }) => id === target);
  if (successor !== undefined && successor.sentCommit < state.commitIndex) sendHeartbeat(state, successor);
  return { type: "takeOver", ballot: state.term, sender: state.me, seq: state.nextSeq() };
}
