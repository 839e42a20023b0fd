// Process warnings, which report a problem that no call can return.

import { processWide } from "./process-wide.js";
import { visibleLines } from "./visible.js";

/** One line, or a list of lines. A line break within a line is escaped, because it may come from a user's text. */
type Warning = string | readonly string[];

/** Emits a process warning. A browser has no process, so there the warning goes to the console. */
export function emitWarning(warning: Warning): void {
  const text = visibleLines([warning].flat());
  if (typeof globalThis.process?.emitWarning === "function") {
    process.emitWarning(text, "KvraftWarning");
  } else {
    console.warn(text);
  }
}

/**
 * The warnings that wait until simulated code has stopped running. The simulator sets `queue` for each batch of events,
 * and emits its messages afterwards. It is null while no simulated code runs.
 */
export const heldWarnings = processWide<{ queue: Warning[] | null }>("heldWarnings", () => ({ queue: null }));

/**
 * Emits a warning, but not while simulated code runs. Otherwise a listener that reads the clock could change the run.
 */
export function warnOutsideRun(warning: Warning): void {
  if (heldWarnings.queue === null) {
    emitWarning(warning);
  } else {
    heldWarnings.queue.push(warning);
  }
}
