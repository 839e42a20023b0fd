// Makes a scan fail with COMPACTED, and reads the advice in its error. The store must keep about 2,000 bytes of
// history.

import type { Clerk, Entry, ListOptions } from "../../kvraft/index.js";

export async function keysOf(entries: AsyncIterable<Entry>): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of entries) keys.push(key);
  return keys;
}

/** Overwrites a key until the history has lost its old value. */
export async function compact(clerk: Clerk, key: string): Promise<void> {
  for (let i = 0; i < 60; i++) await clerk.put(key, "x".repeat(200));
}

/** Scans a range, and overwrites `laterKey` after the first entry. */
export async function failedScan(
  clerk: Clerk,
  prefix: string,
  options: ListOptions,
  laterKey: string,
): Promise<{ seen: string[]; error: Error }> {
  const seen: string[] = [];
  try {
    for await (const { key } of clerk.scan(prefix, options)) if (seen.push(key) === 1) await compact(clerk, laterKey);
  } catch (error) {
    return { seen, error: error as Error };
  }
  throw new Error("the scan has not failed");
}

/** Returns a scan's options, changed as its error advises. */
export function adviceOf({ message }: Error, { at, ...options }: ListOptions): ListOptions {
  const advice = /scan again with \{ after: (".*")(?:, limit: (\d+))? \}( and without at)?\./.exec(message);
  if (advice === null) throw new Error(`this error has no advice: ${message}`);
  const [, after, limit, dropsAt] = advice;
  return {
    ...options,
    after: JSON.parse(after!),
    ...(limit !== undefined && { limit: Number(limit) }),
    ...(at !== undefined && dropsAt === undefined && { at }),
  };
}
