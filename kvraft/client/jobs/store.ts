// The shared code of a periodic job (`Clerk.every`): its access to the store, and helpers for the job's keys.

import { KvraftError, type CallOptions, type Runtime } from "../../../runtime/index.js";
import type { Changes, Entry } from "../../entry.js";
import type { Comparison, TxnResult, TxnOp } from "../compare.js";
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
  if (entry === null) return {};
  try {
    // `Object` makes null and other primitives safe to read.
    return Object(JSON.parse(String(entry.value))) as Record<string, unknown>;
  } catch {
    return {};
  }
}

/** Whether a write has failed because the store has no room for it. */
export function isStoreFull(error: unknown): boolean {
  return error instanceof KvraftError && (error.code === "STORE_FULL" || error.code === "VALUE_TOO_LARGE");
}

export const isTime = (value: unknown): value is number => Number.isSafeInteger(value);
