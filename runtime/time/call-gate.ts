// Holds the calls that a test makes after it has advanced its fake timers, until the in-memory store has caught up
// (following-clock.ts). The gate goes through three steps:
//
// 1. `close`: the time has skipped, so new calls wait.
// 2. `passNewCalls`: the store has begun to catch up. New calls come from that work itself, so they must not wait.
// 3. `release`: the store has caught up, and the calls from step 1 go on.

export class CallGate {
  #waitOfNewCalls: Promise<void> | undefined;
  /** The `resolve` function of each wait. There are several if the time skips again between steps 2 and 3. */
  readonly #releases: (() => void)[] = [];
  /** The real time at which the oldest of those waits began. */
  #holdingSince = 0;

  /** The promise for which a new call must wait, or undefined if it may start at once. */
  get waitOfNewCalls(): Promise<void> | undefined {
    return this.#waitOfNewCalls;
  }

  /** Whether the gate has been closed since the last `release`. */
  get isHolding(): boolean {
    return this.#releases.length > 0;
  }

  heldMs(realNowMs: number): number {
    return this.isHolding ? realNowMs - this.#holdingSince : 0;
  }

  close(realNowMs: number): void {
    if (!this.isHolding) this.#holdingSince = realNowMs;
    this.#waitOfNewCalls ??= new Promise((resolve) => this.#releases.push(resolve));
  }

  passNewCalls(): void {
    this.#waitOfNewCalls = undefined;
  }

  release(): void {
    for (const release of this.#releases.splice(0)) release();
  }
}
