import { CALL_OPTIONS, checkOptions, mustBe, type CallOptions } from "../../runtime/index.js";
import { toByteString } from "../keys.js";
import { BOUNDS } from "./arguments.js";
import { listOptions, spanOfBounds, type ReadBounds } from "./bounds.js";
import { KVClerk } from "./clerk.js";
import type { Clerk } from "./contract.js";
import { ON_COUNT } from "./count.js";

/**
 * Counts the keys with a prefix, without fetching them. The count is exact at one revision of each shard, and needs the rights of a
 * list. A program's own or wrapped Clerk is scanned instead, and `timeoutMs` then limits each page.
 * @example const orders = await countKeys(kv, "orders/", { from: "orders/2026" });
 */
export async function countKeys(
  clerk: Pick<Clerk, "scan">,
  prefix: string,
  options?: CallOptions & ReadBounds,
): Promise<number> {
  if (typeof clerk?.scan !== "function") throw mustBe("the first argument of countKeys", "a Clerk", clerk);
  checkOptions("countKeys", options ?? undefined, [...CALL_OPTIONS, ...BOUNDS]);
  const { from, after, before, signal, timeoutMs } = options ?? {};
  const limits = { signal, timeoutMs } as CallOptions;
  // A wrapper must not see this list, whose result is empty: a cache would return that to later lists.
  if (KVClerk.hasOriginalRanges(clerk)) {
    let total: number | undefined;
    const counting = { ...limits, from, after, before, [ON_COUNT]: (count: number) => (total = count) };
    await clerk.list(prefix, listOptions(counting));
    // A stub of the prototype's `list` reports no total.
    if (total !== undefined) return total;
  }
  // The bounds are applied here, because a Clerk that was written for an earlier release does not know all of them.
  const [, start = "", end = ""] = spanOfBounds(prefix, { from, after, before }).map(toByteString);
  let count = 0;
  for await (const entry of clerk.scan(prefix, { ...limits, keysOnly: true })) {
    const key = toByteString(entry.key);
    if (key >= start && (end === "" || key < end)) count++;
  }
  return count;
}
