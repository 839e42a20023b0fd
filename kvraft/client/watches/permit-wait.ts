// A lock waiter's wait for its turn (locks/lock.ts). It is a subscription to the watch stream that gets a single event.

import { AbortError, onAbort } from "../../../runtime/index.js";
import { StreamKind } from "../../stream-protocol.js";
import type { ClientStream } from "./client-stream.js";

/**
 * Resolves to true once `key`, which was created at the revision `created`, is among the first `permits` keys of its
 * wait queue. Resolves to false if the key is gone.
 */
export function waitForPermit(
  stream: ClientStream,
  key: string,
  created: number,
  permits: number,
  signal: AbortSignal,
): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(new AbortError("lock was aborted", false, signal.reason));
    if (signal.aborted) return abort();
    const removeListener = onAbort(signal, () => {
      stream.unsubscribe(id);
      abort();
    });

    const id = stream.subscribe({
      name: "lock",
      isWaiter: true,
      wasAccepted: false,
      query: (streamToken, subscriptionId, isResumed) => [
        StreamKind.awaitPermit,
        streamToken,
        subscriptionId,
        key,
        created,
        permits,
        isResumed,
      ],
      // The only event for a waiter is `[id, EventKind.permit, isAdmitted]`.
      onEvent: ([, , isAdmitted]) => {
        removeListener();
        stream.unsubscribe(id, /* isDroppedByLeader */ true);
        resolve(isAdmitted === true);
      },
      onError: (error) => {
        removeListener();
        reject(error);
      },
    });
  });
}
