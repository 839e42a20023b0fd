/**
 * Quorum calculations for commitment and elections, as pure functions. The joint forms require a majority of both the
 * old and the new configuration during a membership change (§6).
 */

type Voters = ReadonlySet<number> | readonly number[];

/** The state of an election. It is "pending" while the missing votes can still decide it. */
export type VoteResult = "won" | "lost" | "pending";

/**
 * The highest index that a majority of `voters` has stored. A voter missing from `acked` counts as 0. With no voters
 * the result is Infinity, so that an empty half of a joint configuration does not hold back the other.
 */
export function committedIndex(voters: Voters, acked: ReadonlyMap<number, number>): number {
  const stored: number[] = [];
  for (const voter of new Set(voters)) stored.push(acked.get(voter) ?? 0);
  return majorityValue(stored);
}

/** The largest value that a majority of `values` reaches. Sorts in place, by insertion because there are only a few. */
export function majorityValue(values: number[]): number {
  if (values.length === 0) return Infinity;

  // Sort in descending order: each value moves left past all smaller ones.
  for (let i = 1; i < values.length; i++) {
    const value = values[i] as number;
    let j = i - 1;
    for (; j >= 0 && (values[j] as number) < value; j--) values[j + 1] = values[j] as number;
    values[j + 1] = value;
  }

  // In descending order, the value at index floor(n/2) is reached by floor(n/2)+1 voters.
  return values[values.length >>> 1] as number;
}

/** Returns the highest index that a majority of both configurations has stored (joint consensus, Raft §6). */
export function jointCommittedIndex(
  incoming: ReadonlySet<number>,
  outgoing: ReadonlySet<number>,
  acked: ReadonlyMap<number, number>,
): number {
  return Math.min(committedIndex(incoming, acked), committedIndex(outgoing, acked));
}

/**
 * Tallies an election. If `voters` is empty, the result is "won", so that an empty half of a joint configuration does
 * not block the other half.
 */
export function voteResult(voters: Voters, votes: ReadonlyMap<number, boolean>): VoteResult {
  const unique = new Set(voters);
  let granted = 0;
  let open = 0;
  for (const voter of unique) {
    const vote = votes.get(voter);
    if (vote === undefined) {
      open++;
    } else if (vote) {
      granted++;
    }
  }

  const quorum = (unique.size >>> 1) + 1;
  if (unique.size === 0 || granted >= quorum) return "won";
  return granted + open >= quorum ? "pending" : "lost";
}

/** Tallies an election under joint consensus (Raft §6): it is won in both configurations, or lost in either. */
export function jointVoteResult(
  incoming: ReadonlySet<number>,
  outgoing: ReadonlySet<number>,
  votes: ReadonlyMap<number, boolean>,
): VoteResult {
  const results = [voteResult(incoming, votes), voteResult(outgoing, votes)];
  if (results.includes("lost")) return "lost";
  return results.includes("pending") ? "pending" : "won";
}
