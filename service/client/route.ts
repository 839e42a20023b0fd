/** Stands in for the index of an endpoint if there is none. */
const NO_END = -1;

/**
 * Leader discovery: chooses the server that a client tries next. Each round tries every server once, and at most one of
 * them twice. So two servers whose leader hints name each other can neither trap the client nor hide a third server.
 *
 * An `end` is the index of an endpoint in the client's list. A `server` is a server's id, as in a leader hint.
 */
export class Route {
  /** The index of the endpoint to try next. */
  target = 0;
  /** The id of the server behind each endpoint, known once it has replied. */
  readonly #serverAt: (number | undefined)[];
  /** For each endpoint, the round of the leader search in which it was last tried. */
  readonly #triedInRound: number[];
  /** For each endpoint, the round of the leader search in which it last replied without a leader hint. */
  readonly #undecidedInRound: number[];
  #round = 1;
  /** The last round of the leader search in which a server was tried twice. Each round allows that only once. */
  #lastRoundWithRepeat = 0;

  /** `ends` is the number of endpoints. `ids` holds the id of the server behind each, as far as it is known. */
  constructor(ends: number, ids: readonly number[] = []) {
    this.#serverAt = Array.from({ length: ends }, (_, end) => ids[end]);
    this.#triedInRound = new Array<number>(ends).fill(0);
    this.#undecidedInRound = new Array<number>(ends).fill(0);
  }

  /** Records that the endpoint at `target` belongs to `server`. */
  learn(server: number): void {
    this.#serverAt[this.target] = server;
  }

  /** Sends further requests to endpoint `end`, whose `server` has proven to be the leader. */
  follow(end: number, server: number): void {
    this.target = end;
    this.learn(server);
  }

  /**
   * Records that the server just tried knows no leader. It may be a candidate, so it is asked again if others name it
   * as leader.
   */
  noteUndecided(): void {
    this.#undecidedInRound[this.target] = this.#round;
  }

  /** Starts a round of the leader search for a new request, in which every server may be tried again. */
  begin(): void {
    this.#round++;
  }

  /**
   * Advances `target` after a failed attempt, following the leader hint `hint` if possible. Returns true if every
   * server has been tried, so that it is time to back off.
   *
   * A hint may name a server that has already been tried in this round. Once per round, that server gets a second try:
   * - if it knew no leader at its first try, because it may have won the election since, or
   * - if the request `isLarge`, and so takes long to send. The leader may then only have been slow, and sending the
   *   request to further followers would waste time.
   */
  moveOn(hint: number | null, isLarge = false): boolean {
    const ends = this.#triedInRound.length;
    const hinted = hint === null ? NO_END : this.#endOf(hint);
    this.#triedInRound[this.target] = this.#round;

    // Follow the hint if possible.
    if (hinted !== NO_END) {
      const isRepeat = this.#triedInRound[hinted] === this.#round;
      if (!isRepeat || this.#deservesSecondTry(hinted, isLarge)) {
        if (isRepeat) this.#lastRoundWithRepeat = this.#round;
        this.target = hinted;
        return false;
      }
    }

    // Otherwise take the next server that has not been tried in this round.
    for (let i = 1; i < ends; i++) {
      const end = (this.target + i) % ends;
      if (this.#triedInRound[end] === this.#round) continue;
      this.target = end;
      return false;
    }

    // All have been tried, so begin the next round.
    this.#round++;
    this.target = hinted === NO_END ? (this.target + 1) % ends : hinted;
    return true;
  }

  #deservesSecondTry(end: number, isLarge: boolean): boolean {
    if (end === this.target || this.#lastRoundWithRepeat === this.#round) return false;
    return isLarge || this.#undecidedInRound[end] === this.#round;
  }

  /**
   * Returns the endpoint index of the server with this id, or NO_END. If that server has never replied, this guesses
   * that the endpoints are in the order of the servers' ids.
   */
  #endOf(server: number): number {
    const known = this.#serverAt.indexOf(server);
    if (known >= 0) return known;

    // If endpoint 0 has turned out to be server 1, then server 3 is probably at endpoint 2.
    const serverAtTarget = this.#serverAt[this.target];
    const guess = serverAtTarget === undefined ? server : this.target + server - serverAtTarget;

    // A mere guess does not justify a second try of an endpoint, so it must not have been tried in this round.
    const exists = guess >= 0 && guess < this.#triedInRound.length;
    const isUnidentified = exists && this.#serverAt[guess] === undefined;
    return isUnidentified && this.#triedInRound[guess] !== this.#round ? guess : NO_END;
  }
}
