import type { Clock } from "../runtime/index.js";
import { TransferError } from "./errors.js";
import { Pending } from "./pending.js";

/** Pending transferLeadership calls. Only one transfer runs at a time, and a new one supersedes the old. */
export class TransferCalls {
  readonly calls: Pending<void>;
  /** The ids of the transferLeadership calls that wait for the leadership transfer in progress. */
  #waiting: number[] = [];

  constructor(clock: Clock) {
    this.calls = new Pending(clock, "leadership transfer", true);
  }

  /** Runs `start` to begin the transfer for call `id`. `start` returns false if there is no transfer target. */
  begin(id: number, start: () => boolean): void {
    const replaced = this.#waiting;
    // Starting a transfer ends the previous one, and that outcome must not be mistaken for the new transfer's.
    this.#waiting = [];
    let hasStarted = false;
    try {
      hasStarted = start();
      if (!hasStarted) this.calls.reject(id, new TransferError("there is no other server to take over"));
    } catch (error) {
      this.calls.reject(id, error as Error);
    }
    if (!hasStarted) {
      this.#waiting = replaced;
      return;
    }
    for (const old of replaced) this.calls.reject(old, new TransferError("the transfer was superseded by a newer one"));
    this.#waiting = [id];
  }

  end(ok: boolean): void {
    for (const id of this.#waiting.splice(0)) {
      if (ok) this.calls.resolve(id, undefined);
      else this.calls.reject(id, new TransferError("the target did not take over in time"));
    }
  }
}
