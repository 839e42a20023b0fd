// The acceptor's rules of single-decree Paxos, in memory. A register is one version of one key, whose value is decided
// once. acceptor-store.ts keeps an `Acceptor` for each register, and makes its state durable.
// The quoted names are those of other Paxos tutorials, which call a ballot "rnd".

import { compareBallots, NO_BALLOT, type Ballot } from "./ballot.js";

/** An acceptor's state for one register. It must survive a crash, or the acceptor could break its promises. */
export interface AcceptorState {
  /** "last_rnd": the acceptor has promised not to vote in any lower ballot. */
  readonly lastBallot: Ballot;
  /** "vrnd": the ballot of the last vote, or NO_BALLOT if the acceptor has not voted. */
  readonly votedBallot: Ballot;
  /** "v": the value of the last vote. */
  readonly votedValue: unknown;
  /** The ballot in which `votedValue` was first proposed. It distinguishes equal values from two writers. */
  readonly author: Ballot;
}

/**
 * The acceptor of one register. Each reply is the state before the request, so `lastBallot` tells the proposer whether
 * it succeeded. The state is immutable, so a reply never changes later.
 */
export class Acceptor {
  #state: AcceptorState = { lastBallot: NO_BALLOT, votedBallot: NO_BALLOT, votedValue: null, author: NO_BALLOT };

  constructor(state?: AcceptorState) {
    if (state) this.#state = state;
  }

  get state(): AcceptorState {
    return this.#state;
  }

  /**
   * Phase 1b. Promises only if `ballot` is strictly higher than all earlier ones. Each ballot is promised once, so even
   * if two proposers share an id, at most one of them wins a quorum and may propose in that ballot.
   */
  prepare(ballot: Ballot): AcceptorState {
    const before = this.#state;
    if (compareBallots(ballot, before.lastBallot) > 0) this.#state = { ...before, lastBallot: { ...ballot } };
    return { ...before };
  }

  /**
   * Phase 2b. Votes unless a higher ballot was promised. This acceptor need not have promised `ballot`: a quorum's
   * promises suffice, and the vote is also a promise.
   */
  accept(ballot: Ballot, votedValue: unknown, author = ballot): Ballot {
    const { lastBallot } = this.#state;
    if (compareBallots(ballot, lastBallot) >= 0) {
      this.#state = { lastBallot: { ...ballot }, votedBallot: { ...ballot }, votedValue, author: { ...author } };
    }
    return { ...lastBallot };
  }
}
