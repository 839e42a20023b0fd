// The deadline of a client's `close`. A client that stops waiting for its calls *gives up*: it fails them, and sends
// nothing more. Otherwise a write of a closed client could arrive long after the program has moved on.

import { afterMicrotasks, errorBeforeStart, withDeadline } from "../../runtime/index.js";
import type { CallOptions, Clock } from "../../runtime/index.js";

export interface Closable {
  /** Refuses further calls, and resolves when the pending ones have finished and the sessions have ended. */
  readonly close: () => Promise<void>;
  readonly giveUp: () => void;
}

/** Closes a client, and makes it give up at the timeout or the abort. */
export async function closeOrGiveUp(clock: Clock, limits: CallOptions, { close, giveUp }: Closable): Promise<void> {
  const earlyError = errorBeforeStart("close", limits);
  const closing = close();
  let hasGivenUp = false;
  const giveUpWith = (error: Error): Error => {
    hasGivenUp = true;
    giveUp();
    return error;
  };

  try {
    if (earlyError !== undefined) throw giveUpWith(earlyError);
    await withDeadline(clock, "close", limits, closing, (makeError) => giveUpWith(makeError(/* maybeApplied */ true)));
  } finally {
    // The callers of the failed calls get their errors before the caller of `close` does.
    if (hasGivenUp) await new Promise<void>((resolve) => afterMicrotasks(clock, resolve));
  }
}
