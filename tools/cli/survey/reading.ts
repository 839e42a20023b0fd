// Helpers for the commands that read a whole store (`usage`, `locks`, `leases` and `export`): the caller's permissions,
// and progress.

import { coreOf, Surveyor, type ClerkCore } from "../../../kvraft/internal.js";
import { warn } from "../command.js";
import { isOfDirectory, type StoreContext } from "../store-options.js";
import type { Outside } from "../outside.js";
import { ProgressBar } from "../progress.js";

export function surveyorOf({ client, limits }: StoreContext): Surveyor {
  return new Surveyor((coreOf(client.clerk) as ClerkCore).client, limits);
}

/** Returns the disjoint parts of the `wanted` prefixes that the caller may read, and warns if that is not all. */
export async function readableParts(
  { client, limits }: StoreContext,
  wanted: readonly string[],
  outside: Outside,
): Promise<string[]> {
  const rights = isOfDirectory(client) ? [""] : await client.users.readable(limits.timeoutMs);
  const overlaps = wanted.flatMap((prefix) =>
    rights.flatMap((right) => (prefix.startsWith(right) ? prefix : right.startsWith(prefix) ? right : [])),
  );
  const parts: string[] = [];
  // After sorting, the prefixes that another one covers follow it directly.
  for (const part of overlaps.sort()) if (!parts.slice(-1).some((last) => part.startsWith(last))) parts.push(part);
  if (wanted.some((prefix) => !parts.includes(prefix))) {
    const shown = parts.map((part) => JSON.stringify(part)).join(", ");
    warn(outside, `this user may read ${parts.length === 0 ? "none of these keys" : `only the keys below ${shown}`}`);
  }
  return parts;
}

/** Runs `work` with a progress bar on standard error, and erases the bar afterwards. */
export function withProgress<T>({ err }: Outside, work: (bar: ProgressBar) => Promise<T>): Promise<T> {
  const { isTTY, columns } = process.stderr;
  const bar = new ProgressBar({ write: err, isTerminal: isTTY, columns });
  return work(bar).finally(() => bar.clear());
}
