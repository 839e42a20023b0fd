// `Clerk.deleteRange`. Locks and jobs are ordinary keys, so a short prefix such as "" deletes them too, which its caller rarely
// means. Such a range is deleted in parts, by one transaction, so that their counts show whether to warn.

import type { Runtime } from "../../runtime/index.js";
import { JOBS, LOCKS, OpKind, type Refusal, type SimpleOp, type TransactionResult, type WriteOp } from "../commands.js";
import { errorOfRefusal, show } from "../errors.js";
import { prefixEnd } from "../keys.js";
import { checkKey } from "./arguments.js";
import type { KvCallOptions } from "./call-options.js";
import { callOf, type StoreClient } from "./calls.js";

/** The prefixes of the clerk's own keys in ascending order, and the consequence of deleting those. */
const OWN_KEYS = new Map([
  [JOBS, "periodic jobs have lost their locks and their progress"],
  [LOCKS, "locks that were held are free, although their holders may still be at work"],
]);

export async function deleteRange(
  client: StoreClient,
  runtime: Runtime,
  prefix: string,
  options: KvCallOptions & { from?: string; before?: string },
): Promise<number> {
  const name = "deleteRange";
  const { from = "", before = "" } = options;
  for (const text of [prefix, from, before]) checkKey(text);
  const cuts = [...OWN_KEYS.keys()]
    .flatMap((own) => (own !== prefix && own.startsWith(prefix) ? [own, prefixEnd(own)] : []))
    .filter((cut) => cut > from && (before === "" || cut < before));
  const starts = [from, ...cuts];
  const parts = starts.map((start, i): SimpleOp => [OpKind.deleteRange, prefix, start, cuts[i] ?? before]);
  const op: WriteOp = cuts.length === 0 ? (parts[0] as SimpleOp) : [OpKind.transaction, [], parts, []];
  const call = callOf(name, options, prefix, { keys: [], prefixes: [prefix] });
  const result = (await client.submit(op, call)) as readonly [number, number] | TransactionResult | Refusal;
  if (result.length === 2) {
    const [revision, count] = result;
    options.onRevision?.(revision);
    return count;
  }
  if (typeof result[0] === "number") throw errorOfRefusal(name, prefix, result);
  const [, revision, counts] = result as readonly [boolean, number, readonly number[]];
  for (const [own, consequence] of OWN_KEYS) {
    if ((counts[starts.indexOf(own)] ?? 0) === 0) continue;
    runtime.warn?.(
      `${name}(${show(prefix)}) has deleted the keys under "${own}", so ${consequence}; keep your keys under a prefix, and delete only that`,
    );
  }
  options.onRevision?.(revision);
  return counts.reduce((sum, count) => sum + count, 0);
}
