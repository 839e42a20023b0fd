import type { Clock } from "../runtime/index.js";
import type { RunRecorder } from "../sim/internal.js";

/** A fault that has happened. */
export interface LoggedFault {
  /** Its number among the planned faults of `chaos`, or undefined if the test has injected it. */
  readonly number: number | undefined;
  readonly text: string;
  readonly fromMs: number;
  toMs: number | undefined;
}

/** Lists the faults of one `simulateStore` run, for the message and the HTML page of a failure. */
export class FaultLog {
  readonly faults: LoggedFault[] = [];
  readonly #clock: Clock;
  readonly #recorder: RunRecorder | undefined;

  constructor(clock: Clock, recorder: RunRecorder | undefined) {
    this.#clock = clock;
    this.#recorder = recorder;
  }

  /**
   * Logs a signal that the test has sent to a program. The page shows that in the program's lane, and not as a fault.
   */
  note(text: string): void {
    const nowMs = this.#clock.now();
    this.faults.push({ number: undefined, text, fromMs: nowMs, toMs: nowMs });
  }

  /** Logs the start of a fault that hits these actors of the record. Returns a function that logs its end. */
  begin(kind: string, text: string, actors: readonly number[], number?: number): () => void {
    const fault: LoggedFault = { number, text, fromMs: this.#clock.now(), toMs: undefined };
    const id = this.faults.push(fault);
    this.#recorder?.faultBegins(id, kind, text, actors);
    return () => {
      if (fault.toMs !== undefined) return;
      fault.toMs = this.#clock.now();
      this.#recorder?.faultEnds(id, text);
    };
  }
}
