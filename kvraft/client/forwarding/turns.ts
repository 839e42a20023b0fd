// Gives callers their results one at a time. Resolving two promises in order is not enough for that, because each
// caller may await its result through a different number of async functions. So each result is delivered in a *turn*: a
// callback that runs only after all microtasks of the previous turn have finished.

import { afterMicrotasks, type Clock } from "../../../runtime/index.js";
import type { Ending } from "../../../service/internal.js";

export class Turns {
  readonly #clock: Clock;
  /** The number of turns that are scheduled and have not run yet. */
  #waiting = 0;
  /** The results that share the last waiting turn, or undefined if that turn is not shared. */
  #shared: Ending[] | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get hasWaiting(): boolean {
    return this.#waiting > 0;
  }

  /** Runs a function in a turn of its own, after all waiting turns. */
  schedule(run: () => void): void {
    // A later result must not join an earlier shared turn, or it would overtake this one.
    this.#shared = undefined;
    this.#waiting++;
    afterMicrotasks(this.#clock, () => {
      this.#waiting--;
      run();
    });
  }

  /** Delivers a result after all waiting turns. Consecutive results that are delivered this way share one turn. */
  deliverInSharedTurn(ending: Ending): void {
    if (this.#shared !== undefined) {
      this.#shared.push(ending);
      return;
    }

    const endings = [ending];
    this.schedule(() => {
      if (this.#shared === endings) this.#shared = undefined;
      for (const { deliver } of endings) deliver();
    });
    // Open the new turn for sharing only now, because `schedule` closes the shared turn.
    this.#shared = endings;
  }
}
