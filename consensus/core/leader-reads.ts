// The leader's side of linearizable reads: ReadIndex rounds and leases (dissertation §6.4).
//
// server-core.ts calls `openReadRound` when it flushes, and `confirmReads` after each event. reads.ts keeps the rounds.
// A confirmed Get returns to ../read-calls.ts as a `readReady` effect.

import type { Progress } from "./progress.js";
import type { ServerState } from "./server-state.js";
import type { Message, RequestMessage } from "./types.js";

type AnyState = ServerState<RequestMessage, Message, Progress>;

/** The lease lasts this fraction of the election timeout, which tolerates 10% clock drift (dissertation §6.4.1). */
const LEASE_FRACTION = 0.9;

/**
 * Starts a read round for the waiting reads and returns true, in which case the followers must be sent a message.
 * Returns false if a round is in flight, if the lease covers the reads, or if the leader cannot serve reads yet.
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
    // A context is the number of a round. Each follower's `readContext` is the latest round that it has confirmed.
    const context = state.members.majority(reads.context, state.voters, readContext);
    for (const round of reads.confirm(context)) {
      if (round.reads.length > 0) state.effects.push({ type: "readReady", reads: round.reads, index: round.index });
    }
  }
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

const readContext = (follower: Progress): number => follower.readContext;
