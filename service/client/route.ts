/**
 * Chooses the server that a Clerk asks next. Each round asks every server once, and at most one of them twice. So two
 * servers whose hints name each other can neither hold the Clerk nor hide a third one.
 */
export class Route {
  /** Position of the end to ask. */
  target = 0;
  /** The number of the server behind each end, once it has answered. */
  readonly #serverAt: (number | undefined)[];
  /** The round in which each end was last asked. */
  readonly #asked: number[];
  /** The round in which each end last answered without naming a leader. */
  readonly #undecided: number[];
  #round = 1;
  /** The round in which a server was last asked a second time. */
  #returned = 0;

  constructor(ends: number) {
    this.#serverAt = new Array<undefined>(ends).fill(undefined);
    this.#asked = new Array<number>(ends).fill(0);
    this.#undecided = new Array<number>(ends).fill(0);
  }

  /** The end at `target` turned out to lead to `server`. */
  learn(server: number): void {
    this.#serverAt[this.target] = server;
  }

  /** Makes `end` the target, because `server` behind it has proven to be the leader. */
  follow(end: number, server: number): void {
    this.target = end;
    this.learn(server);
  }

  /** The server at `target` knows no leader. It may be a candidate, so it is asked again if others name it. */
  noteUndecided(): void {
    this.#undecided[this.target] = this.#round;
  }

  /** A new request: everybody may be asked again. */
  begin(): void {
    this.#round++;
  }

  /**
   * The server at `target` was of no use, and believes that server `hint` leads: moves `target` on. Returns whether
   * everybody has been asked, so that it is time to pause.
   *
   * `isLarge`: the request takes long to send. If the leader was asked and is only slow, it is better asked again, once, than all
   * others who cannot use it.
   */
  moveOn(hint: number | null, isLarge = false): boolean {
    const ends = this.#asked.length;
    const hinted = hint === null ? -1 : this.#positionOf(hint);
    this.#asked[this.target] = this.#round;
    const isSecond = hinted >= 0 && this.#asked[hinted] === this.#round;
    const isWorthIt = isLarge || (isSecond && this.#undecided[hinted] === this.#round);
    const mayReturn = isWorthIt && hinted !== this.target && this.#returned !== this.#round;
    if (hinted >= 0 && (!isSecond || mayReturn)) {
      if (isSecond) this.#returned = this.#round;
      this.target = hinted;
      return false;
    }
    for (let i = 1; i < ends; i++) {
      const position = (this.target + i) % ends;
      if (this.#asked[position] === this.#round) continue;
      this.target = position;
      return false;
    }
    this.#round++;
    this.target = hinted >= 0 ? hinted : (this.target + 1) % ends;
    return true;
  }

  /** Returns where a server is, or -1. For one that has never answered, it guesses that the ends are listed in the servers' order. */
  #positionOf(server: number): number {
    const known = this.#serverAt.indexOf(server);
    if (known >= 0) return known;
    const guess = this.target + server - (this.#serverAt[this.target] ?? this.target);
    const isOpen = guess >= 0 && guess < this.#asked.length && this.#serverAt[guess] === undefined;
    return isOpen && this.#asked[guess] !== this.#round ? guess : -1;
  }
}
