import type { Clock, TimerHandle } from "../../runtime/index.js";
import type { StorageStats } from "../../storage/index.js";
import { diskPatienceMs } from "../protocol/status.js";

const POLL_INTERVAL_MS = 500;

/**
 * A disk watchdog. It calls `onHang` at every poll while the disk has completed nothing for longer than even a slow disk would
 * need for the current operation. The age of a write is no evidence, because it may be queued behind others. Returns a function
 * that stops the watchdog.
 */
export function watchDisk(
  clock: Clock,
  stats: () => Pick<StorageStats, "health" | "syncs" | "waitingWrites" | "busyBytes">,
  onHang: () => void,
): () => void {
  let timer: TimerHandle;
  let before = -1;
  // Count polls rather than elapsed time: after this process stalls, the disk's completions may be waiting in the event loop.
  let idlePolls = 0;
  const poll = (): void => {
    const { health, syncs, waitingWrites, busyBytes } = stats();
    // A full disk answers at once, and has a report of its own.
    idlePolls = syncs === before && waitingWrites > 0 && health !== "full" ? idlePolls + 1 : 0;
    before = syncs;
    timer = clock.setTimeout(poll, POLL_INTERVAL_MS);
    if (idlePolls * POLL_INTERVAL_MS > diskPatienceMs(busyBytes)) onHang();
  };
  timer = clock.setTimeout(poll, POLL_INTERVAL_MS);
  return () => clock.clearTimeout(timer);
}
