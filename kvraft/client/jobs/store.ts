// The shared code of a periodic job (`Clerk.every`): its access to the store, and helpers for the job's keys.

import { Internal, KvraftError, visibleJson, type CallOptions, type Runtime } from "../../../runtime/index.js";
import type { Changes, Entry } from "../../entry.js";
import type { Comparison, TxnResult, TxnOp } from "../transactions/compare.js";
import type { LockQueue } from "../locks/lock.js";
import type { WatchOptions } from "../watches/watch.js";

/** The calls of a clerk that a job needs. */
export interface JobClerk {
  entry(
    key: string,
    options: CallOptions & { readonly onRevision?: (revision: number) => void },
  ): Promise<Entry | null>;
  put(key: string, value: string, options: CallOptions & { readonly ttlMs: number }): Promise<void>;
  list(
    prefix: string,
    options: CallOptions & { readonly limit: number; readonly after?: string },
  ): Promise<{ entries: Entry[]; more: boolean }>;
  compare(
    comparisons: readonly Comparison[],
    then: readonly TxnOp[],
    otherwise: readonly TxnOp[],
    options: CallOptions,
  ): Promise<TxnResult>;
  watch(prefix: string, options: WatchOptions): AsyncIterable<Changes>;
}

/** One job's way to the store: the clerk, the job's lock, and the names under which the job keeps its keys. */
export interface JobStore {
  readonly runtime: Runtime;
  readonly clerk: JobClerk;
  /** Aborts when the clerk is closed. */
  readonly closed: AbortSignal;
  readonly queue: LockQueue;
  readonly name: string;
  /** All keys of the job begin with this. */
  readonly prefix: string;
  /** Identifies this process among those that share the job. */
  readonly id: string;
}

/** Returns the JSON object in an entry, or an empty one: any client may have written anything to the key. */
export function fieldsOf(entry: Entry | null): Readonly<Record<string, unknown>> {
  try {
    // A missing entry becomes "undefined", which does not parse. `Object` makes null and other primitives safe to read.
    return Object(JSON.parse(String(entry?.value))) as Record<string, unknown>;
  } catch {
    return {};
  }
}

/**
 * Ignores STORE_FULL and VALUE_TOO_LARGE, and rethrows other errors. A job must write its progress key, but can do
 * without its other keys.
 */
export function ignoreStoreFull(error: unknown): void {
  if (!(error instanceof KvraftError && (error.code === "STORE_FULL" || error.code === "VALUE_TOO_LARGE"))) throw error;
}

export const isTime = (value: unknown): value is number => Number.isSafeInteger(value);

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
