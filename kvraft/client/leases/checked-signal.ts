// Abort signals that are up to date whenever they are read. A timer alone cannot do that: it does not fire while the
// event loop is blocked. They remain real `AbortSignal`s, because `fetch` and `AbortSignal.any` accept no imitation.

/**
 * Makes `aborted`, `reason` and `throwIfAborted()` call `check` first, which may abort the signal. Returns the same
 * signal.
 */
export function checkOnRead(signal: AbortSignal, check: () => unknown): AbortSignal {
  const read = (name: keyof AbortSignal): unknown => {
    if (!wasAborted(signal)) check();
    return readUnchecked(signal, name);
  };
  const throwIfAborted = (): void => {
    if (signal.aborted) throw signal.reason as Error;
  };
  return Object.defineProperties(signal, {
    aborted: { configurable: true, get: () => read("aborted") },
    reason: { configurable: true, get: () => read("reason") },
    throwIfAborted: { configurable: true, writable: true, value: throwIfAborted },
  });
}

/**
 * Returns whether a signal has been aborted already. Unlike `signal.aborted`, this does not run the check of
 * `checkOnRead`, so it never aborts the signal itself.
 */
export function wasAborted(signal: AbortSignal): boolean {
  return readUnchecked(signal, "aborted") === true;
}

/** Calls the getter of `AbortSignal.prototype`, and so bypasses the one that `checkOnRead` has put on the signal. */
function readUnchecked(signal: AbortSignal, name: keyof AbortSignal): unknown {
  return Reflect.get(Object.getPrototypeOf(signal) as object, name, signal);
}
