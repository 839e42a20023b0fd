// The read path of the single-decree Paxos registers. It uses the acceptors' `Look` RPC, and usually saves a round of
// Paxos.

import type { Acceptors } from "./acceptors.js";
import { compareBallots, highestBallot } from "./ballot.js";
import { METHODS, nameOf, type ReadReply, type Proposal, type VoteReport } from "./messages.js";

export interface QuorumRead {
  /** The version that was read, or -1 if the highest was requested and a quorum has no vote for the key. */
  readonly version: number;
  /** The latest vote, or null if a quorum has not voted, which means that nothing was chosen when the read began. */
  readonly proposal: Proposal | null;
  /** True if `proposal` is null or known to be chosen. Otherwise only a round of Paxos can decide it. */
  readonly isDecided: boolean;
}

/**
 * A quorum read of one register, or of a key's highest version with a vote. It requests no promises, so it creates no
 * state on the acceptors. Returns null if no quorum replied.
 *
 * It never misses a value chosen before it began, because quorums intersect. A value is known to be chosen if one
 * acceptor has learned that, or if a quorum has voted for it in the same ballot.
 */
export async function quorumRead(
  acceptors: Acceptors,
  { key, version }: { key: string; version?: number },
): Promise<QuorumRead | null> {
  const { quorum } = acceptors;
  const responses = await acceptors.callQuorum<ReadReply>(
    METHODS.look,
    version === undefined ? { key } : { key, version },
  );
  const reports = acceptors.untrimmed<VoteReport>(nameOf({ key, version: version ?? -1 }), responses, false);
  if (reports.length < quorum) return null;
  const highest = Math.max(...reports.map((report) => report.version));
  const votes = reports.filter((report) => report.version === highest);
  const ballot = highestBallot(votes.map(({ votedBallot }) => votedBallot));
  const last = votes.filter(({ votedBallot }) => compareBallots(votedBallot, ballot) === 0);
  const vote = (votes.find(({ isChosen }) => isChosen) ?? last[0]) as VoteReport;
  // Proposer ids start at 1, so a ballot with the id 0 means that there is no vote.
  const hasVote = vote.votedBallot.proposerId > 0;
  return {
    version: highest,
    proposal: hasVote ? { value: vote.votedValue, author: vote.author } : null,
    isDecided: !hasVote || vote.isChosen || last.length >= quorum,
  };
}
