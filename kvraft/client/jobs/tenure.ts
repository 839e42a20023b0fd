// The abort signals of a periodic job (`Clerk.every`) while this process holds the job's lock.

import { AbortError, onAbort } from "../../../runtime/index.js";
import { checkOnRead } from "../leases/checked-signal.js";
import type { Waiter } from "../locks/lock.js";

/**
 * The time during which this process holds the job's lock. Its three signals abort on these events:
 *
 *   event                                   stop   runSignal   abandoned
 *   the job is closed                       yes
 *   the lock is lost                        yes    yes
 *   both of those                           yes    yes         yes
 *   `close` has waited too long for a run   yes    yes         yes
 */
export interface Tenure {
  readonly lock: Waiter;
  /** No further run may begin. */
  readonly stop: AbortSignal;
  /** The current run should stop. The job's function gets this as `signal`. */
  readonly runSignal: AbortSignal;
  /** This process no longer waits for the current run to end, or for its progress to be stored. */
  readonly abandoned: AbortSignal;
  /** Aborts `stop`, and stops following the events above. */
  end(): void;
}

/** `closing` aborts when the job is closed, and `graceOver` when `close` has waited too long for a run. */
export function beginTenure(lock: Waiter, closing: AbortSignal, graceOver: AbortSignal): Tenure {
  const stop = new AbortController();
  const run = new AbortController();
  const abandon = new AbortController();

  const onEvent = (): void => {
    stop.abort();
    if (lock.signal.aborted) {
      run.abort(lock.signal.reason);
    } else if (graceOver.aborted) {
      run.abort(new AbortError("the job was closed", false, undefined));
    }
    if (closing.aborted && run.signal.aborted) abandon.abort();
  };
  const removers = [lock.signal, closing, graceOver].map((signal) => onAbort(signal, onEvent));
  const end = (): void => {
    stop.abort();
    for (const remove of removers) remove();
  };

  // No timer fires while the job's function blocks the event loop, but it must still see that the lock is lost. So each
  // read of its signal also reads the lock's signal. That one checks the TTL when it is read, and if the TTL has run
  // out, it aborts and thereby calls `onEvent`.
  const checkLockTtl = (): boolean => lock.signal.aborted;
  checkOnRead(run.signal, checkLockTtl);

  return { lock, stop: stop.signal, runSignal: run.signal, abandoned: abandon.signal, end };
}
