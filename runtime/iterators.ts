// Wrappers that let a consumer cancel an async generator, such as a watch, while it waits.
//
// An async generator queues `return()` and `throw()` behind a pending `next()`, which may wait forever. A stream that
// is destroyed calls one of them at just such a moment. So every public generator that can wait is wrapped here.

import { onAbort, errorBeforeStart, rejectAtCaller } from "./time/deadlines.js";

/**
 * Makes `return` and `throw` call `interrupt` if a `next` is pending. `interrupt` must make that `next` fail, and the
 * consumer then sees it resolve as done.
 */
export function interruptible<T>(items: AsyncGenerator<T, void>, interrupt: () => void): AsyncGenerator<T, void> {
  const next = items.next.bind(items);
  const finish = items.return.bind(items);
  const raise = items.throw.bind(items);
  let pending = 0;
  let isInterrupted = false;
  const leave = (): void => {
    if (pending === 0 || isInterrupted) return;
    isInterrupted = true;
    interrupt();
  };
  const onStep = (step: IteratorResult<T, void>): IteratorResult<T, void> => {
    pending--;
    return step;
  };
  const onError = (error: unknown): IteratorResult<T, void> | Promise<never> => {
    pending--;
    if (isInterrupted) return { done: true, value: undefined };
    // Nested generators fill the ten frames of a stack by themselves.
    return rejectAtCaller(error);
  };
  const methods: Pick<typeof items, "next" | "return" | "throw"> = {
    next() {
      pending++;
      return next().then(onStep, onError);
    },
    return(value) {
      leave();
      return finish(value);
    },
    throw(error) {
      leave();
      return raise(error);
    },
  };
  // An assignment would fail if the built-in prototypes are frozen, as they are while labs are graded.
  return Object.defineProperties(items, Object.getOwnPropertyDescriptors(methods));
}

/**
 * Iterates over what `make` returns. `make` gets a signal that aborts with the caller's signal, and whenever the
 * iteration ends.
 * @throws InvalidArgumentError or AbortError from the first `next`, if the caller's signal is invalid or aborted.
 */
export function abortingOnReturn<T>(
  call: string,
  signal: AbortSignal | undefined,
  make: (signal: AbortSignal) => AsyncIterable<T>,
): AsyncGenerator<T, void> {
  const ended = new AbortController();
  return interruptible(untilEnded(call, signal, ended, make), () => ended.abort());
}

async function* untilEnded<T>(
  call: string,
  signal: AbortSignal | undefined,
  ended: AbortController,
  make: (signal: AbortSignal) => AsyncIterable<T>,
): AsyncGenerator<T, void> {
  const refused = signal ? errorBeforeStart(call, { signal }) : undefined;
  if (refused !== undefined) throw refused;
  const removeListener = signal ? onAbort(signal, () => ended.abort(signal.reason)) : undefined;
  try {
    yield* make(ended.signal);
  } finally {
    removeListener?.();
    ended.abort();
  }
}
