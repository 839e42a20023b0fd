// Decides which calls a Clerk refuses while it is *draining*: `close` has been called, but it still waits for an
// operation of several calls (`ClerkFacade.keepOpen` in facade.ts).
//
// Normally the service client refuses all calls after `close`. While the Clerk is draining, the client accepts them, so
// that the operation can finish. The facade must then refuse the program's other calls itself.

import { ClosedError } from "../../service/internal.js";
import { isWatchOrJob, returnsPromise, type MethodCall } from "./call-table.js";

export function isRefusedWhileDraining({ facts, isInternal, isAdmitted }: MethodCall): boolean {
  if (isInternal || isAdmitted || facts.closes) return false;
  // A watch or a job notices by itself that the Clerk is closing.
  return !isWatchOrJob(facts);
}

/** Returns the `ClosedError` of a refused call, in the form that its method returns. */
export function closedResultOf({ facts }: MethodCall): unknown {
  const fail = (): Promise<never> => Promise.reject(new ClosedError());
  if (returnsPromise(facts)) return fail();

  // A scan returns an iterable, whose first step fails.
  return { [Symbol.asyncIterator]: () => ({ next: fail }) };
}
