// Counts the periodic jobs (`Clerk.every`) that run in this process, by name.

import { Internal, visibleJson } from "../../../runtime/index.js";
import type { JobStore } from "./store.js";

/**
 * Registers a job as running in this process until `closing` aborts, and warns if another job of the same name is
 * running. That is legal, but usually a mistake.
 */
export function registerJob({ runtime, name }: JobStore, closing: AbortSignal): void {
  const jobs = runtime[Internal.runningJobs];
  if (jobs === undefined) return;

  const others = jobs.get(name) ?? 0;
  jobs.set(name, others + 1);
  closing.addEventListener("abort", () => {
    const left = (jobs.get(name) as number) - 1;
    if (left > 0) {
      jobs.set(name, left);
    } else {
      jobs.delete(name);
    }
  });

  if (others === 0) return;
  runtime.warn?.(
    `job ${visibleJson(name)} is already started in this process, and the new function runs only after the earlier job ` +
      "has closed; if hot reloading runs your module again, close the earlier job first",
  );
}
