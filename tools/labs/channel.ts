/** A queue from one task to another, as a channel of Go with room for everything: `send` never waits. Iterate it once. */
export class Channel<T> implements AsyncIterable<T> {
  readonly #values: T[] = [];
  #wake: () => void = () => {};
  #isClosed = false;
  /** Told of each value as it is sent. */
  onSend: (value: T) => void = () => {};

  /** After `close` it does nothing. */
  send(value: T): void {
    if (this.#isClosed) return;
    this.#values.push(value);
    this.onSend(value);
    this.#wake();
  }

  /** Whoever iterates comes to the end; what nobody has taken yet is dropped. */
  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T, undefined> {
    while (!this.#isClosed) {
      if (this.#values.length > 0) yield this.#values.shift() as T;
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }
}
