// The leader's side of linearizable reads: ReadIndex rounds and leases (dissertation §6.4).
//
// server-core.ts calls `openReadRound` when it flushes, and `confirmReads` after each event. reads.ts keeps the rounds.
// A confirmed read returns to ../read-calls.ts as a `readReady` effect.

import type { Progress } from "./progress.js";
import type { ServerState } from "./server-state.js";
import type { Message, RequestMessage } from "./types.js";

type AnyState = ServerState<RequestMessage, Message, Progress>;

/** The lease lasts this fraction of the election timeout, which tolerates 10% clock drift (dissertation §6.4.1). */
const LEASE_FRACTION = 0.9;

/**
 * Starts a ReadIndex round for the waiting reads, if they need one. Returns whether it did, in which case the caller
 * must send the followers a message.
 *
 * If the leader holds a lease, the reads need no round, and this function releases them at once. If a round is in
 * flight, or the leader cannot serve reads yet, they keep waiting.
 */
export function openReadRound(state: AnyState): boolean {
  const { reads } = state;
  if (!reads.hasWaiting || reads.isRoundOpen || !state.hasCommittedInTerm()) return false;

  if (hasLease(state)) {
    state.effects.push({ type: "readReady", reads: reads.takeWaiting(), index: state.commitIndex });
    return false;
  }

  reads.begin(state.commitIndex, state.now);
  return true;
}

/** Releases the reads of every ReadIndex round that a majority has confirmed. */
export function confirmReads(state: AnyState): void {
  const { reads } = state;
  if (reads.hasRounds) {
    // A "context" is the number of a round. `reads.context` is the leader's latest round.
    const confirmedRound = state.members.majority(reads.context, state.voters, roundConfirmedBy);
    for (const round of reads.confirm(confirmedRound)) {
      if (round.reads.length > 0) state.effects.push({ type: "readReady", reads: round.reads, index: round.index });
    }
  }

  // The next flush starts a round for the reads that have arrived meanwhile.
  if (reads.hasWaiting && !reads.isRoundOpen) state.needsFlush = true;
}

/**
 * Whether the leader holds a read lease. The lease starts when the messages that a majority acknowledged were sent, and
 * a leadership transfer forfeits it.
 */
function hasLease(state: AnyState): boolean {
  const { config, leaseForfeited, now, reads } = state;
  if (!config.leaseReads || leaseForfeited) return false;
  return now - reads.confirmedStart < config.electionTimeoutMinMs * LEASE_FRACTION;
}

const roundConfirmedBy = (follower: Progress): number => follower.readContext;
