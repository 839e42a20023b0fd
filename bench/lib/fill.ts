// Fills a store with many small keys, for the benchmarks.

import type { Clerk } from "../../kvraft/index.js";

export const SMALL_VALUE = "v".repeat(16);
const IN_FLIGHT = 1024;

/** These keys sort by their number, and none is a prefix of another. */
export const numberedKey = (prefix: string, i: number): string => `${prefix}${String(i).padStart(8, "0")}`;

/** Calls `put` for each number below `count`, with a bounded number of calls in flight. */
export async function putAll(
  clerks: readonly Clerk[],
  count: number,
  put: (clerk: Clerk, i: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const caller = async (_: unknown, i: number): Promise<void> => {
    while (next < count) await put(clerks[i % clerks.length] as Clerk, next++);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller));
}
