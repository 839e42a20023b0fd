/**
 * Ends a transaction's own waits when its signal aborts, or when the Clerk's `close` gives up. Its pending requests
 * fail by themselves.
 */
export class Cancellation {
  /** The index in the client's list of `cancellables`. */
  pendingAt = 0;
  /** Aborts at the transaction's timeout too. Undefined if it has neither a timeout nor a signal. */
  readonly signal: AbortSignal | undefined;
  #error: Error | undefined;
  /** Ends the latest wait of `race`. */
  #rejectWait: ((error: Error) => void) | undefined;

  constructor(signal: AbortSignal | undefined) {
    this.signal = signal;
    // The signal belongs to the transaction alone, so its listener needs no removal.
    signal?.addEventListener("abort", () => this.cancel(signal.reason as Error));
  }

  cancel(error: Error): void {
    this.#error ??= error;
    this.#rejectWait?.(error);
  }

  /** Waits for `work`, but rejects once the transaction is cancelled. */
  race<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#rejectWait = reject;
      work.then(resolve, reject);
      this.throwIfCancelled();
    });
  }

  throwIfCancelled(): void {
    if (this.#error !== undefined) throw this.#error;
  }
}
