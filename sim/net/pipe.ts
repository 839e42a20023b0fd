import type { Clock, TimerHandle } from "../../runtime/index.js";

interface Transfer {
  /** The transfer finishes when the pipe has served this many bytes per transfer since its creation. */
  readonly end: number;
  readonly done: () => void;
}

/**
 * Limited bandwidth that concurrent transfers share equally (processor sharing), so a small transfer finishes quickly
 * however large the others are. Each directed link has a pipe, and so does each disk.
 */
export class Pipe {
  readonly #clock: Clock;
  #bytesPerMs: number;
  /** The transfers in flight, in completion order. */
  readonly #transfers: Transfer[] = [];
  /**
   * The virtual time of processor sharing: the bytes served to a transfer that was active since the pipe's creation.
   */
  #given = 0;
  #givenAtMs = 0;
  #timer: TimerHandle | undefined;

  constructor(clock: Clock, bytesPerMs = Infinity) {
    this.#clock = clock;
    this.#bytesPerMs = bytesPerMs;
  }

  get bytesPerMs(): number {
    return this.#bytesPerMs;
  }

  /** Changes the bandwidth, including for transfers in flight. */
  set bytesPerMs(value: number) {
    if (value === this.#bytesPerMs) return;
    this.#give();
    this.#bytesPerMs = value;
    this.#arm();
  }

  /** Calls `done` once `bytes` have been transferred, or immediately if the bandwidth is unlimited. */
  send(bytes: number, done: () => void): void {
    if (this.#bytesPerMs === Infinity) return done();
    this.#give();
    const transfer = { end: this.#given + bytes, done };
    let at = this.#transfers.length;
    while (at > 0 && (this.#transfers[at - 1] as Transfer).end > transfer.end) at--;
    this.#transfers.splice(at, 0, transfer);
    this.#arm();
  }

  /** Drops the transfers in flight without calling their `done`. */
  clear(): void {
    this.#transfers.length = 0;
    this.#arm();
  }

  /** Brings `#given` up to the present time. */
  #give(): void {
    const now = this.#clock.now();
    const { length } = this.#transfers;
    if (length > 0) this.#given += ((now - this.#givenAtMs) * this.#bytesPerMs) / length;
    this.#givenAtMs = now;
  }

  #arm(): void {
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    const [first] = this.#transfers;
    if (first === undefined) return;
    const leftMs = ((first.end - this.#given) * this.#transfers.length) / this.#bytesPerMs;
    this.#timer = this.#clock.setTimeout(this.#onTimer, leftMs);
  }

  readonly #onTimer = (): void => {
    this.#timer = undefined;
    this.#give();
    const first = this.#transfers.shift();
    // Rounding must not leave a remainder that is too small for time to advance.
    if (first !== undefined && first.end > this.#given) this.#given = first.end;
    this.#arm();
    first?.done();
  };
}
