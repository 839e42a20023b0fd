// Holds a leader's proposals and reads until its log has reached `MIN_SERVING_VERSION` (../versions.ts).
//
// Every proposal and every read barrier passes `Rsm`, which asks `Floor` first. So no other code has to work at an
// older cluster version.

export class Floor {
  /** Called when the leader begins to hold callers. */
  onHold: (() => void) | undefined;
  readonly #isReached: () => boolean;
  readonly #isLeader: () => boolean;
  #held: Promise<void> | null = null;
  #resolve: () => void = () => {};

  constructor(isReached: () => boolean, isLeader: () => boolean) {
    this.#isReached = isReached;
    this.#isLeader = isLeader;
  }

  /** Only a leader holds its callers. Any other server refuses them, and so sends them on to the leader. */
  get #isHolding(): boolean {
    return !this.#isReached() && this.#isLeader();
  }

  /** Returns null if the caller may go on, and otherwise a promise that resolves when it should ask again. */
  hold(): Promise<void> | null {
    if (!this.#isHolding) return null;
    if (this.#held !== null) return this.#held;

    const held = new Promise<void>((resolve) => (this.#resolve = resolve));
    this.#held = held;
    this.onHold?.();
    return held;
  }

  /** Call it after entries were applied, after a restore, and after a change of leadership. */
  update(): void {
    if (this.#held === null || this.#isHolding) return;
    this.#held = null;
    this.#resolve();
  }
}
