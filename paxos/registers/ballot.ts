/**
 * A round number: the proposal number of "Paxos Made Simple". Ballots are ordered by `n`, then
 * by `proposerId`, so two proposers use the same ballot only if they share an id, which phase 1 detects.
 */
export interface Ballot {
  readonly n: number;
  readonly proposerId: number;
}

/** Means no promise or no vote. It is lower than every proposer's first ballot, because proposer ids start at 1. */
export const NO_BALLOT: Ballot = { n: 0, proposerId: 0 };

/** Returns a negative number, 0 or a positive number if `a` is lower than, equal to or higher than `b`. */
export function compareBallots(a: Ballot, b: Ballot): number {
  return a.n !== b.n ? a.n - b.n : a.proposerId - b.proposerId;
}

export function highestBallot(ballots: readonly Ballot[]): Ballot {
  return ballots.reduce((highest, ballot) => (compareBallots(ballot, highest) > 0 ? ballot : highest), NO_BALLOT);
}
