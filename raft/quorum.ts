// The published quorum functions: those of the core, with a check of their arguments.

import * as Core from "../consensus/index.js";
import type { VoteResult } from "../consensus/index.js";
import { argument, hasMethod, withArguments, type Argument } from "../runtime/index.js";

/** @inline */
type Voters = ReadonlySet<number> | readonly number[];

// These describe the expected arguments to `withArguments`, which reports a wrong one.
const idsArgument = (value: unknown): Argument =>
  argument(value, "a Set or an array of server ids", hasMethod(value, Symbol.iterator));
const mapArgument = (value: unknown): Argument =>
  argument(value, "a Map whose keys are server ids", hasMethod(value, "get"));

/**
 * The highest index that a majority of `voters` has stored. A voter missing from `acked` counts as 0. With no voters
 * the result is Infinity, so that an empty half of a joint configuration does not hold back the other.
 */
export function committedIndex(voters: Voters, acked: ReadonlyMap<number, number>): number {
  const args = { voters: idsArgument(voters), acked: mapArgument(acked) };
  return withArguments("committedIndex(voters, acked)", args, () => Core.committedIndex(voters, acked));
}

/** Returns the highest index that a majority of both configurations has stored (joint consensus, Raft §6). */
export function jointCommittedIndex(
  incoming: ReadonlySet<number>,
  outgoing: ReadonlySet<number>,
  acked: ReadonlyMap<number, number>,
): number {
  const args = { incoming: idsArgument(incoming), outgoing: idsArgument(outgoing), acked: mapArgument(acked) };
  return withArguments("jointCommittedIndex(incoming, outgoing, acked)", args, () =>
    Core.jointCommittedIndex(incoming, outgoing, acked),
  );
}

/**
 * Tallies an election. If `voters` is empty, the result is "won", so that an empty half of a joint configuration does
 * not block the other half.
 */
export function voteResult(voters: Voters, votes: ReadonlyMap<number, boolean>): VoteResult {
  const args = { voters: idsArgument(voters), votes: mapArgument(votes) };
  return withArguments("voteResult(voters, votes)", args, () => Core.voteResult(voters, votes));
}

/** Tallies an election under joint consensus (Raft §6): it is won in both configurations, or lost in either. */
export function jointVoteResult(
  incoming: ReadonlySet<number>,
  outgoing: ReadonlySet<number>,
  votes: ReadonlyMap<number, boolean>,
): VoteResult {
  const args = { incoming: idsArgument(incoming), outgoing: idsArgument(outgoing), votes: mapArgument(votes) };
  return withArguments("jointVoteResult(incoming, outgoing, votes)", args, () =>
    Core.jointVoteResult(incoming, outgoing, votes),
  );
}
