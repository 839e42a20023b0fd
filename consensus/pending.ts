import { RingMap, errorBeforeStart, watchDeadline, type CallOptions, type Clock } from "../runtime/index.js";

interface Waiter<T> {
  resolve(value: T): void;
  reject(error: Error): void;
  /** Stops watching the call's timeout and abort signal. */
  readonly stopWatching: (() => void) | undefined;
}

/** A call that `Pending.open` has registered, and the promise for its caller. */
export interface OpenCall<T> {
  readonly id: number;
  readonly promise: Promise<T>;
}

/** Pending calls by id, each with its own timeout and abort signal. Settling an unknown id does nothing. */
export class Pending<T> {
  readonly #clock: Clock;
  readonly #what: string;
  readonly #mayStillHappen: boolean;
  readonly #calls = new RingMap<Waiter<T>>();
  #count = 0;

  /** `what` names the operation in errors. `mayStillHappen` says that it continues after a timeout or an abort. */
  constructor(clock: Clock, what: string, { mayStillHappen }: { readonly mayStillHappen: boolean }) {
    this.#clock = clock;
    this.#what = what;
    this.#mayStillHappen = mayStillHappen;
  }

  /**
   * Whether call `id` is pending. False for a call that `open` rejected at once because of its timeout or abort signal.
   */
  has(id: number): boolean {
    return this.#calls.has(id);
  }

  /** Registers a new call. Its promise is settled by `resolve` or `reject`, or by its timeout or abort signal. */
  open(options: CallOptions): OpenCall<T> {
    const id = ++this.#count;
    // A call does not start if its options are invalid, its timeout is 0 or its signal is already aborted.
    const startError = errorBeforeStart(this.#what, options);
    if (startError !== undefined) return { id, promise: Promise.reject(startError) };

    const promise = new Promise<T>((resolve, reject) => {
      // On a timeout or an abort, `makeError` builds the matching error, which says whether the operation may go on.
      const stopWatching = watchDeadline(this.#clock, this.#what, options, (makeError) =>
        this.reject(id, makeError(this.#mayStillHappen)),
      );
      this.#calls.set(id, { resolve, reject, stopWatching });
    });
    return { id, promise };
  }

  resolve(id: number, value: T): void {
    this.#take(id)?.resolve(value);
  }

  reject(id: number, error: Error): void {
    this.#take(id)?.reject(error);
  }

  #take(id: number): Waiter<T> | undefined {
    const call = this.#calls.get(id);
    this.#calls.delete(id);
    call?.stopWatching?.();
    return call;
  }

  rejectAll(makeError: () => Error): void {
    for (const [id] of [...this.#calls]) this.reject(id, makeError());
  }
}
