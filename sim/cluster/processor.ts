import type { Clock, TimerHandle } from "../../runtime/index.js";
import type { Computer } from "../net/index.js";

/**
 * The CPU speed of a machine.
 * @inline
 */
export interface ProcessorSpeed {
  /** Bytes encoded, decoded or copied per millisecond. */
  readonly bytesPerMs: number;
}

/** Shorter work accumulates until it reaches this duration, because an event per microsecond would be too expensive. */
const LEAST_MS = 0.5;

/**
 * Models a machine's single thread. Code runs at one instant of virtual time and its CPU time passes afterwards. Events
 * that reach the machine in the meantime are queued.
 */
export class Processor implements Computer {
  readonly #clock: Clock;
  readonly #bytesPerMs: number;
  #freeAt = 0;
  #owedMs = 0;
  #waiting: (() => void)[] = [];
  #timer: TimerHandle | undefined;

  constructor(clock: Clock, { bytesPerMs }: ProcessorSpeed) {
    this.#clock = clock;
    this.#bytesPerMs = bytesPerMs;
  }

  get busyMs(): number {
    return Math.max(0, this.#freeAt - this.#clock.now());
  }

  /** Charges the CPU time for encoding or decoding this many bytes. */
  code(bytes: number): void {
    this.work(bytes / this.#bytesPerMs);
  }

  /** Charges `ms` of CPU time to the code that is running. */
  work(ms: number): void {
    this.#owedMs += ms;
    if (this.#owedMs < LEAST_MS) return;
    this.#freeAt = Math.max(this.#freeAt, this.#clock.now()) + this.#owedMs;
    this.#owedMs = 0;
  }

  /** Runs `act` immediately if the CPU is idle, and queues it otherwise. */
  run(act: () => void): void {
    if (this.#waiting.length === 0 && this.busyMs === 0) return act();
    this.#waiting.push(act);
    this.#timer ??= this.#clock.setTimeout(this.#next, this.busyMs);
  }

  /** Drops the queued work after a crash. */
  clear(): void {
    this.#freeAt = 0;
    this.#owedMs = 0;
    this.#waiting = [];
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** Runs one queued callback per event, so that promises settle between callbacks. */
  readonly #next = (): void => {
    const { busyMs } = this;
    const act = busyMs > 0 ? undefined : this.#waiting.shift();
    this.#timer = this.#waiting.length > 0 ? this.#clock.setTimeout(this.#next, busyMs) : undefined;
    act?.();
  };
}
