// Checks that the commands of a fleet's operator can be interrupted and repeated.

import type { Clock, Random } from "../../../runtime/index.js";
import { chance, pick } from "../index.js";

/** The share of attempts for which an interruption is scheduled. Many end before it comes. */
const RATE = 0.6;
const MAX_INTERRUPTIONS = 3;
/** The steps of a procedure take between one round trip and an election, so the delay is drawn on several scales. */
const SCALES_MS = [5, 30, 150, 1000];

/** One attempt at a procedure. It ends early if `signal` is aborted, and calls `onStep` whenever it makes progress. */
type Attempt<T> = (signal: AbortSignal, onStep: () => void) => Promise<T>;

/** Interrupts the operator's procedures, as Ctrl-C does, and repeats them. */
export class Interruptions {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #note: (text: string) => void;

  constructor(clock: Clock, random: Random, note: (text: string) => void) {
    this.#clock = clock;
    this.#random = random;
    this.#note = note;
  }

  /**
   * Repeats `attempt` until it ends by itself. An interruption comes some time after its start, or after one of its
   * steps.
   */
  async run<T>(what: string, attempt: Attempt<T>): Promise<T> {
    const random = this.#random;
    for (let count = 0; ; count++) {
      const interrupt = new AbortController();
      const delayMs = random.int(0, pick(random, SCALES_MS));
      // The number of the attempt's steps after which the interruption's timer starts. 0 starts it at once.
      let stepsLeft = count < MAX_INTERRUPTIONS && chance(random, RATE) ? pick(random, [0, 0, 1, 1, 2, 3]) : Infinity;
      const onStep = (): void => {
        if (stepsLeft-- === 0) this.#clock.setTimeout(() => interrupt.abort(), delayMs);
      };
      onStep();
      try {
        return await attempt(interrupt.signal, onStep);
      } catch (error) {
        const isInterruption = error === interrupt.signal.reason || (error as { code?: string }).code === "ABORTED";
        if (!interrupt.signal.aborted || !isInterruption) throw error;
        this.#note(`${what} is interrupted, and repeated`);
      }
    }
  }
}
