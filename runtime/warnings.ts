// Process warnings, which report a problem that no call can return.

import { processWide } from "./process-wide.js";
import { visibleLine } from "./visible.js";

/** Emits a process warning. A browser has no process, so there the warning goes to the console. */
export function emitWarning(message: string): void {
  if (typeof globalThis.process?.emitWarning === "function") {
    process.emitWarning(visibleLine(message), "KvraftWarning");
  } else {
    console.warn(visibleLine(message));
  }
}

/**
 * The warnings that wait until simulated code has stopped running. The simulator sets `queue` for each batch of events,
 * and emits its messages afterwards. It is null while no simulated code runs.
 */
export const heldWarnings = processWide<{ queue: string[] | null }>("heldWarnings", () => ({ queue: null }));

/**
 * Emits a warning, but not while simulated code runs. Otherwise a listener that reads the clock could change the run.
 */
export function warnOutsideRun(message: string): void {
  if (heldWarnings.queue === null) {
    emitWarning(message);
  } else {
    heldWarnings.queue.push(message);
  }
}
