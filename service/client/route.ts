/**
 * Leader discovery: chooses the server that a client tries next. Each round tries every server once, and at most one of
 * them twice. So two servers whose leader hints name each other can neither trap the client nor hide a third server.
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
    const hinted = hint === null ? -1 : this.#positionOf(hint);
    this.#triedInRound[this.target] = this.#round;
    const isSecond = hinted >= 0 && this.#triedInRound[hinted] === this.#round;
    const isWorthIt = isLarge || (isSecond && this.#undecidedInRound[hinted] === this.#round);
    const mayReturn = isWorthIt && hinted !== this.target && this.#lastRoundWithRepeat !== this.#round;
    if (hinted >= 0 && (!isSecond || mayReturn)) {
      if (isSecond) this.#lastRoundWithRepeat = this.#round;
      this.target = hinted;
      return false;
    }
    for (let i = 1; i < ends; i++) {
      const position = (this.target + i) % ends;
      if (this.#triedInRound[position] === this.#round) continue;
      this.target = position;
      return false;
    }
    this.#round++;
    this.target = hinted >= 0 ? hinted : (this.target + 1) % ends;
    return true;
  }

  /**
   * Returns the endpoint index of the server with this id, or -1. If that server has never replied, this guesses that
   * the endpoints are in the order of the servers' ids.
   */
  #positionOf(server: number): number {
    const known = this.#serverAt.indexOf(server);
    if (known >= 0) return known;
    const guess = this.target + server - (this.#serverAt[this.target] ?? this.target);
    const isOpen = guess >= 0 && guess < this.#triedInRound.length && this.#serverAt[guess] === undefined;
    return isOpen && this.#triedInRound[guess] !== this.#round ? guess : -1;
  }
}
