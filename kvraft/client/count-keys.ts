import { CALL_OPTIONS, checkOptions, InvalidArgumentError, mustBe, type CallOptions } from "../../runtime/index.js";
import { toByteString } from "../keys.js";
import { BOUNDS } from "./arguments.js";
import { spanOfBounds, type ReadBounds } from "./ranges/bounds.js";
import type { Clerk } from "./contract.js";
import { countOnServer, unwrappedFacadeOf } from "./shortcuts.js";

/**
 * Counts the keys with a prefix, without fetching them. The count is exact at one revision of each shard, and needs the
 * rights of a list. A program's own or wrapped Clerk is scanned instead, and `timeoutMs` then limits each page.
 * @example const orders = await countKeys(kv, "orders/", { from: "orders/2026" });
 */
export async function countKeys(
  clerk: Pick<Clerk, "scan">,
  prefix: string,
  options?: CallOptions & ReadBounds,
): Promise<number> {
  if (typeof clerk?.scan !== "function") throw notAClerk(clerk);
  checkOptions("countKeys", options ?? undefined, [...CALL_OPTIONS, ...BOUNDS]);
  const { from, after, before, signal, timeoutMs } = options ?? {};
  const limits = { signal, timeoutMs } as CallOptions;
  const facade = unwrappedFacadeOf(clerk, "list", "scan");
  if (facade !== undefined) return await countOnServer(facade, prefix, { ...limits, from, after, before });
  // The bounds are applied here, because a Clerk that was written for an earlier release does not know all of them.
  const [, start = "", end = ""] = spanOfBounds(prefix, { from, after, before }).map(toByteString);
  let count = 0;
  for await (const entry of clerk.scan(prefix, { ...limits, keysOnly: true })) {
    const key = toByteString(entry.key);
    if (key >= start && (end === "" || key < end)) count++;
  }
  return count;
}

function notAClerk(given: unknown): InvalidArgumentError {
  const field = "the first argument of countKeys";
  const methods = Object(given) as Partial<Clerk>;
  const isTransaction = typeof methods.list === "function" && methods.transaction === undefined;
  if (!isTransaction) return mustBe(field, "a Clerk", given);
  return new InvalidArgumentError(
    `${field} must be a Clerk, not a transaction; to count within one, use ` +
      "(await tx.list(prefix, { keysOnly: true })).entries.length",
    field,
    "a Clerk",
  );
}
