// Bounds the work of the apply loop per turn of the event loop, across all entries and within each.
//
// An entry that outlasts its slice pauses, so that heartbeats, votes and disk writes go on. The state is then half changed, and its
// readers wait for `applying`. They get the turn after that entry, so a series of large entries cannot starve them.

import { runSlice, SLICE_WORK, TimeSlicer, type Runtime, type Steps } from "../../runtime/index.js";
import { StoppedError } from "../errors.js";

export class ApplySlices {
  /** Resolves when the entry that has paused is applied, and rejects if the server stops first. Null between two entries. */
  applying: Promise<void> | null = null;
  readonly #slicer: TimeSlicer;
  readonly #isStopped: () => boolean;

  constructor({ clock, applySlice = { work: SLICE_WORK, pauseMs: 0 } }: Runtime, isStopped: () => boolean) {
    this.#isStopped = isStopped;
    this.#slicer = new TimeSlicer(applySlice.work, (run) => {
      const timer = clock.setTimeout(run, applySlice.pauseMs);
      return () => clock.clearTimeout(timer);
    });
  }

  /** Whether the next entry must wait for `pause`. */
  get isSpent(): boolean {
    return this.#slicer.isSpent;
  }

  /** Resolves in the next turn. @throws StoppedError */
  async pause(): Promise<void> {
    await new Promise<void>((resolve) => this.#slicer.defer(resolve));
    if (this.#isStopped()) throw new StoppedError("this server was stopped");
  }

  /** Applies an entry, and calls `onApplied` in the same step as its last change. Returns a promise only if the entry has paused. */
  run<R>(steps: Steps<R>, onApplied: (result: R) => void): Promise<void> | undefined {
    const first = runSlice(steps, this.#slicer);
    if (first.done === true) {
      // Renew the budget when half of it is spent, so that a steady load of small entries never waits for that.
      if (this.#slicer.spent >= this.#slicer.left) this.#slicer.defer(doNothing);
      return void onApplied(first.value);
    }
    return (this.applying = this.#resume(steps, onApplied));
  }

  async #resume<R>(steps: Steps<R>, onApplied: (result: R) => void): Promise<void> {
    for (;;) {
      await this.pause();
      const next = runSlice(steps, this.#slicer);
      if (next.done !== true) continue;
      this.applying = null;
      // The rest of this turn belongs to the readers that have waited.
      this.#slicer.spend(this.#slicer.left);
      this.#slicer.defer(doNothing);
      return onApplied(next.value);
    }
  }

  /** Cancels the timer. */
  stop(): void {
    this.#slicer.clear();
  }
}

function doNothing(): void {}
