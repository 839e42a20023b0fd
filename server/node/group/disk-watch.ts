// Detects a hung disk. A disk counts as hung when no write completes for 5 s, plus 1 s for each MB submitted at once.
// On a slow disk, the limit grows to the time of eight syncs.

import type { StorageStats } from "../../../storage/index.js";
import { diskHangTimeoutMs } from "../../protocol/status.js";

export const DISK_CHECK_MS = 500;

/**
 * A disk watchdog. It calls `onHang` at every poll while the disk has completed nothing for longer than even a slow
 * disk would need for the current operation. The age of a write is no evidence, because it may be queued behind others.
 * Returns the function that polls once, which is due every `DISK_CHECK_MS`.
 */
export function watchDisk(
  stats: () => Pick<StorageStats, "health" | "syncs" | "waitingWrites" | "busyBytes" | "lastSyncMs">,
  onHang: () => void,
): () => void {
  let before = -1;
  // Count polls rather than elapsed time: after this process stalls, the disk's completions may be waiting in the event
  // loop.
  let idlePolls = 0;
  return () => {
    const { health, syncs, waitingWrites, busyBytes, lastSyncMs } = stats();
    // A full disk answers at once, and has a report of its own.
    idlePolls = syncs === before && waitingWrites > 0 && health !== "full" ? idlePolls + 1 : 0;
    before = syncs;
    if (idlePolls * DISK_CHECK_MS > diskHangTimeoutMs(busyBytes, lastSyncMs)) onHang();
  };
}
