// The ballots (proposal numbers) of Multi-Paxos. Each packs a round and its proposer's id into one number.

import { MAX_SERVER_ID } from "../../consensus/core/index.js";

/** The number of proposer ids per round. It is decimal to keep ballots readable: 700002 is round 7 of server 2. */
const IDS_PER_ROUND = MAX_SERVER_ID + 1;

/**
 * Packs a ballot (n, proposerId) into one number with the same order, so that it can stand in for Raft's term in
 * messages, logs and replies. No two proposers share a ballot. 0 is lower than all and means that nothing was promised.
 */
export function ballotOf(n: number, proposerId: number): number {
  return n * IDS_PER_ROUND + proposerId;
}

/** Returns the `n` of a ballot. */
export function roundOf(ballot: number): number {
  return Math.floor(ballot / IDS_PER_ROUND);
}

/** Returns the id of the server that owns a ballot. */
export function proposerOf(ballot: number): number {
  return ballot % IDS_PER_ROUND;
}

/** Returns the ballot of `proposerId` in the round after that of `seen`. */
export function nextBallot(seen: number, proposerId: number): number {
  return ballotOf(Math.floor(seen / IDS_PER_ROUND) + 1, proposerId);
}
