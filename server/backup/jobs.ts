// Finds the periodic jobs (`Clerk.every`) in a store of a backup, for the reports of a restore and an inspection. A job
// records its last completed period in an ordinary key, its "progress key": `JOBS + name + PROGRESS_SUFFIX`.

import { JOBS, type Value } from "../../kvraft/internal.js";

const PROGRESS_SUFFIX = "/.last";

/** The progress of a periodic job. */
export interface Job {
  readonly name: string;
  readonly lastRunMs: number;
}

type Entries = { entries(): Iterable<{ readonly key: string; readonly value: Value }> };

export const isProgressKey = (key: string): boolean => key.startsWith(JOBS) && key.endsWith(PROGRESS_SUFFIX);

export function jobsOf(store: Entries): Job[] {
  const jobs: Job[] = [];
  for (const { key, value } of store.entries()) {
    if (!isProgressKey(key) || typeof value !== "string" || !/^-?\d+$/.test(value)) continue;
    jobs.push({ name: key.slice(JOBS.length, -PROGRESS_SUFFIX.length), lastRunMs: Number(value) });
  }
  return jobs;
}

export const progressKeysOf = (jobs: readonly Job[]): Set<string> =>
  new Set(jobs.map(({ name }) => JOBS + name + PROGRESS_SUFFIX));
