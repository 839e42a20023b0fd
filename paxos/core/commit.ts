// The commit rule of a Multi-Paxos leader. An instance (a position in the log) is chosen once a majority has durably
// voted for it in the leader's ballot. `state.acks` holds each instance's voters as a bit mask.

import type { PaxosState } from "./state.js";

/**
 * Counts an acceptor's durable votes in instances `first` to `last`. Each instance is chosen separately, in any order.
 */
export function countVotes(state: PaxosState, bit: number, first: number, last: number): void {
  const { acks } = state;
  for (let i = Math.max(first, state.commitIndex + 1); i <= last; i++) acks.set(i, (acks.get(i) ?? 0) | bit);
  maybeCommit(state);
}

/** Advances the commit index, in order, over the instances that are chosen and whose values this server has. */
export function maybeCommit(state: PaxosState): void {
  const { acks, chosenBefore, durableIndex, lastProposed, members } = state;
  const ownBit = members.bitOf(state.me);
  let index = state.commitIndex;
  // The instances up to `chosenBefore` were chosen under earlier leaders. This server must fetch their values first.
  while (index < lastProposed && index >= chosenBefore) {
    const votes = acks.get(index + 1) ?? 0;
    // The leader's own vote, like any other, counts only once it is durable.
    if (!members.hasMajority(index < durableIndex ? votes | ownBit : votes)) break;
    index++;
    acks.delete(index);
  }
  if (index > state.commitIndex) state.advanceCommit(index);
}
