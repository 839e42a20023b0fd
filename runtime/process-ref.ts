import type { Runtime, TimerHandle } from "./types.js";

/** A reference count that keeps the process alive, for a store whose own timers and sockets do not. */
export class ProcessRef {
  /** The number of calls of `ref` that `unref` has not followed yet. */
  count = 0;
  readonly #runtime: Runtime;
  #timer: TimerHandle | undefined;

  /** The timers of `runtime` must keep the process alive. */
  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  ref(): void {
    this.count++;
    this.#timer ??= this.#runtime.clock.setTimeout(() => {}, Infinity);
  }

  /** The timer lasts until the end of the tick, so that a loop of calls needs only one. */
  unref(): void {
    if (--this.count === 0) this.#runtime.atTickEnd?.(this.#clearIfUnused);
  }

  /** Keeps the process alive until `work` has settled. */
  during<T>(work: Promise<T>): Promise<T> {
    this.ref();
    return work.finally(() => this.unref());
  }

  readonly #clearIfUnused = (): void => {
    if (this.count > 0 || this.#timer === undefined) return;
    this.#runtime.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
  };
}
