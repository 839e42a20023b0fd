// Phase 1 of Multi-Paxos on the proposer's side, which is its leader election. The proposer asks all acceptors to
// promise its ballot, for all instances that it does not know to be chosen. Each promise reports the acceptor's votes,
// in pages if they are many. With a majority of promises the proposer leads (leader.ts).
//
// A Prepare with `probe` is a pre-vote. promises.ts has the acceptor's side.

import { Internal } from "../../runtime/index.js";
import { noteChosen, requestChosen } from "./learner.js";
import { checkProposer } from "./promises.js";
import { MAX_PREPARE_TIMEOUTS, type PaxosState } from "./state.js";
import type { InstanceVote, PrepareReply, TakeOver } from "./messages.js";

/**
 * Starts phase 1a with a ballot higher than any seen. The proposer first promises it to itself durably, so that it
 * never reuses the ballot. `handover` is the ballot of the leader that requested a leadership transfer, or 0.
 */
export function prepare(state: PaxosState, handover = 0): void {
  if (handover !== 0) state[Internal.electionReason] = "transfer";
  if (state.isLeader()) state.becomeFollower(state.term, null);
  // `unheardBallots` counts the consecutive attempts that timed out in phase 1, and lengthens the wait for promises. An
  // attempt counts only if a pre-vote has shown that a majority would promise.
  const isRepeated = state.config.preVote && handover === 0 && state.lastLeaderContact < state.preparedAt;
  state.unheardBallots = isRepeated ? state.unheardBallots + 1 : 0;
  state.preparedAt = state.now;
  state.becomeCandidate();
  state.waitForPromises(MAX_PREPARE_TIMEOUTS);
  state.handover = handover;
  state.missingFrom.clear();
  state.adopted.clear();
  state.chosenBefore = state.commitIndex;
  state.learnFailures = 0;
  adopt(state, state.log.votesFrom(state.commitIndex + 1, state.log.lastIndex, Infinity));
}

export function requestPromise(state: PaxosState, id: number): void {
  const probe = state.role === "precandidate";
  const next = state.commitIndex + 1;
  state.send(
    id,
    {
      type: "prepare",
      ballot: probe ? state.nextTerm() : state.term,
      sender: state.me,
      seq: state.nextSeq(),
      from: probe ? next : (state.missingFrom.get(id) ?? next),
      probe,
      handover: probe ? 0 : state.handover,
      ...(state.membersIndex > 0 && { membersIndex: state.membersIndex }),
    },
    probe ? 0 : state.ownVoteWrite,
  );
}

export function handlePrepareReply(state: PaxosState, from: number, message: PrepareReply): void {
  // `membersIndex` is the instance of the newest member list that a server knows to be chosen.
  if ((message.membersIndex ?? 0) > state.membersIndex) {
    // The acceptor has refused, and will do so until this server has learned the newer members.
    noteChosen(state, message.commitIndex, from);
    requestChosen(state);
  }
  if (!message.probe) state.extendTimeoutIfVoteIsLate(message.requestBallot);
  if (message.ballot > state.term) {
    // Adopt the higher ballot, so that the next attempt exceeds it.
    state.unheardBallots = 0;
    state.preparedAt = -Infinity;
    state.becomeFollower(message.ballot, null);
    return;
  }
  if (!state.isCampaigning(message.requestBallot, message.probe) || state.votes.has(from)) return;
  if (message.granted && !message.probe && !takePromise(state, from, message)) return;
  state.votes.set(from, message.granted);
}

/** Processes one page of a promise. Returns true once all its votes have arrived; otherwise requests the next page. */
function takePromise(state: PaxosState, from: number, message: PrepareReply): boolean {
  adopt(state, message.votes);
  if (message.commitIndex > state.chosenBefore) {
    state.chosenBefore = message.commitIndex;
    state.learnFrom = from;
  }
  if (message.next === 0) return true;
  // A duplicate reply must not request the same page again.
  if (message.next > (state.missingFrom.get(from) ?? 0)) {
    state.missingFrom.set(from, message.next);
    // Extend the timeout while pages keep arriving. Restarting in a higher ballot would take just as long again.
    state.waitForPromises(MAX_PREPARE_TIMEOUTS);
    requestPromise(state, from);
  }
  return false;
}

/** "Paxos Made Simple" P2c: in each instance, the proposer must adopt the reported vote with the highest ballot. */
function adopt(state: PaxosState, votes: readonly InstanceVote[]): void {
  for (const { ballot, entry, instance } of votes) {
    const known = state.adopted.get(instance);
    if (known === undefined || known.ballot < ballot) state.adopted.set(instance, { ballot, entry });
  }
}

/** Handles a leadership transfer. Any voter can take over at once, because phase 1 brings what it lacks. */
export function handleTakeOver(state: PaxosState, request: number, message: TakeOver): void {
  checkProposer(message.ballot, message.sender);
  const isCurrent = state.followLeader(message.ballot, message.sender);
  state.reply(request, { type: "takeOverReply", ballot: state.term });
  if (isCurrent && state.isVoter) prepare(state, message.ballot);
}
