import { parentPort } from "node:worker_threads";

import { keepGuard } from "../index.js";
import { checkSeed, type Assignment, type CheckOptions } from "./judge.js";

/** Makes this thread one of a sweep: it runs the seeds that it is given, one after the other, and tells of each. */
export function work(): void {
  keepGuard();
  parentPort?.on("message", ({ seeds = [], ...options }: Partial<Assignment> & CheckOptions) => {
    void (async () => {
      for (const seed of seeds) parentPort?.postMessage(await checkSeed(seed, options));
    })();
  });
}
