// The work of a client that `close` waits for, and the rules for which calls a closing client still accepts.
//
//   open       accepts every call
//   closing    cancels long polls, waits for the rest, and accepts only calls of operations that it waits for
//   given up   the deadline of `close` has passed (closing.ts), so all calls fail

import { ignoreExpected } from "../../runtime/index.js";
import { ClosedError, StoppedError } from "../errors.js";
import type { ServiceCallOptions } from "./call-options.js";
import { endEarly, type Call } from "./call.js";
import { PendingList } from "./pending-list.js";

export class PendingWork {
  /** The client's first `close` sets this. It resolves once the client has closed. */
  closing: Promise<void> | undefined;
  hasGivenUp = false;
  /** Work that may wait for something other than a call, and that `giveUp` must therefore cancel. */
  readonly cancellables = new PendingList<{ pendingAt: number; cancel(error: Error): void }>();

  readonly #calls = new PendingList<Call>();
  readonly #longPolls = new Set<Call>();
  /** The number of pending calls and tracked operations. */
  #count = 0;
  #keptOpen = 0;
  readonly #idleWaiters: (() => void)[] = [];

  get isClosing(): boolean {
    return this.closing !== undefined;
  }

  /** Whether `close` waits for an operation of `keepOpen`. The client accepts calls meanwhile. */
  get isDraining(): boolean {
    return this.#keptOpen > 0 && this.isClosing;
  }

  accepts(isCommand: boolean, { isTracked = false, longPoll }: ServiceCallOptions): boolean {
    if (!this.isClosing) return true;
    if (this.hasGivenUp) return false;

    // A long poll is refused in both cases, because `close` might wait for it forever.
    const isLongPoll = !isCommand && longPoll === true;
    if (isTracked && !isLongPoll && this.#count > 0) return true;
    return this.isDraining && longPoll !== true;
  }

  add(call: Call, isLongPoll = false): void {
    this.#count++;
    this.#calls.add(call);
    if (isLongPoll) this.#longPolls.add(call);
  }

  delete(call: Call): void {
    this.#calls.delete(call);
    if (this.#longPolls.size > 0) this.#longPolls.delete(call);
    this.#onFinished();
  }

  /** Makes `close` wait for an operation whose calls are marked `isTracked`. */
  async track<T>(work: () => Promise<T>): Promise<T> {
    if (this.isClosing && (this.hasGivenUp || !this.isDraining)) throw new ClosedError();
    this.#count++;
    try {
      return await work();
    } finally {
      this.#onFinished();
    }
  }

  /** Makes `close` wait for an operation whose calls cannot be marked `isTracked`. See `isDraining`. */
  keepOpen(operation: Promise<unknown>): void {
    this.#keptOpen++;
    const onEnded = (): void => {
      this.#keptOpen--;
    };
    this.track(() => operation.then(onEnded, onEnded)).catch(ignoreExpected);
  }

  idle(): Promise<void> {
    if (this.#count === 0) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push(resolve));
  }

  #onFinished(): void {
    this.#count--;
    if (this.#count > 0 || this.#idleWaiters.length === 0) return;
    for (const resolve of this.#idleWaiters.splice(0)) resolve();
  }

  /** Cancels the long polls, and resolves once the other work has finished or the client has given up. */
  finish(): Promise<void> {
    for (const call of this.#longPolls) endEarly(call, () => new ClosedError());
    return new Promise((resolve) => {
      void this.idle().then(resolve);
      this.cancellables.add({ pendingAt: 0, cancel: () => resolve() });
    });
  }

  /** Fails the pending calls, and refuses all others. `close` must have been called. */
  giveUp(): void {
    this.hasGivenUp = true;
    // The forwarder may add calls of its own meanwhile. None is sent, because a batcher waits for the end of the tick.
    while (this.#calls.items.length > 0) {
      const calls = this.#calls.items.toSorted((a, b) => a.position - b.position);
      for (const call of calls) if (!call.isOver) endEarly(call, givenUpError);
    }
    for (const work of this.cancellables.items) work.cancel(givenUpError(/* maybeApplied */ false));
  }
}

function givenUpError(maybeApplied: boolean): Error {
  const outcome = maybeApplied ? "it may have taken effect" : "it has had no effect";
  const error = new StoppedError(`the client was closed before this call had finished; ${outcome}`);
  return Object.assign(error, { maybeApplied });
}
