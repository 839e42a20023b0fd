// The loop of a worker thread of the sweep. pool.ts sends it the seeds.

import { parentPort } from "node:worker_threads";

import { keepGuard } from "../index.js";
import { checkSeed, type Assignment, type CheckOptions } from "./judge.js";

/** Makes this thread a sweep worker, which runs its assigned seeds in order and reports each outcome. */
export function work(): void {
  keepGuard();
  parentPort?.on("message", ({ seeds = [], ...options }: Partial<Assignment> & CheckOptions) => {
    void (async () => {
      for (const seed of seeds) parentPort?.postMessage(await checkSeed(seed, options));
    })();
  });
}
