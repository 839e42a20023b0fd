// The queue that a student's Raft uses as its `applyCh` in the MIT 6.824 labs. The lab tester observes it through
// `onSend`.

import { interruptible } from "../../runtime/index.js";

/**
 * An unbounded queue between two tasks, like a Go channel whose `send` never blocks. It supports only one iteration.
 */
export class Channel<T> implements AsyncIterable<T> {
  readonly #values: T[] = [];
  #wake: () => void = () => {};
  #isClosed = false;
  /** Called with each value when it is sent. */
  onSend: (value: T) => void = () => {};

  /** Enqueues a value. Does nothing after `close`. */
  send(value: T): void {
    if (this.#isClosed) return;
    this.#values.push(value);
    this.onSend(value);
    this.#wake();
  }

  /** Ends the iteration and drops the values that have not been received. */
  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  [Symbol.asyncIterator](): AsyncGenerator<T, undefined> {
    return interruptible(this.#received(), () => this.close()) as AsyncGenerator<T, undefined>;
  }

  async *#received(): AsyncGenerator<T, undefined> {
    while (!this.#isClosed) {
      if (this.#values.length > 0) {
        yield this.#values.shift() as T;
      } else {
        await new Promise<void>((resolve) => (this.#wake = resolve));
      }
    }
  }
}
