// `Clerk.deleteRange`. Locks and jobs are ordinary keys, so a short prefix such as "" deletes them too, which its
// caller rarely means. Such a range is deleted in parts, by one transaction, so that their counts show whether to warn.

import type { Runtime } from "../../../runtime/index.js";
import { JOBS, LOCKS, OpKind } from "../../commands.js";
import { show } from "../../errors.js";
import { prefixEnd } from "../../keys.js";
import { spanToDelete } from "./bounds.js";
import type { DeleteBounds, KvCallOptions } from "../call-options.js";
import { accepted, callOf, submit, type StoreClient } from "../calls.js";

/** The prefixes of the clerk's own keys in ascending order, and the consequence of deleting those. */
const OWN_KEYS = new Map([
  [JOBS, "periodic jobs have lost their locks and their progress"],
  [LOCKS, "locks that were held are free, although their holders may still be at work"],
]);

export async function deleteRange(
  client: StoreClient,
  runtime: Runtime,
  prefix: string,
  options: KvCallOptions & DeleteBounds,
): Promise<number> {
  const name = "deleteRange";
  const [, from, before] = spanToDelete(runtime, name, prefix, options);
  // The range is cut at the start and at the end of each prefix in `OWN_KEYS` that lies within it.
  const cuts = [...OWN_KEYS.keys()]
    .flatMap((own) => (own !== prefix && own.startsWith(prefix) ? [own, prefixEnd(own)] : []))
    .filter((cut) => cut > from && (before === "" || cut < before));
  const starts = [from, ...cuts];
  const call = callOf(name, options, prefix, { keys: [], prefixes: [prefix] });
  if (cuts.length === 0) {
    const result = await submit(client, [OpKind.deleteRange, prefix, from, before], call);
    const [revision, count] = accepted(name, prefix, result);
    options.onRevision?.(revision);
    return count;
  }
  const parts = starts.map((start, i) => [OpKind.deleteRange, prefix, start, cuts[i] ?? before] as const);
  const [, revision, results] = accepted(name, prefix, await submit(client, [OpKind.transaction, [], parts, []], call));
  const counts = results.map(Number);
  for (const [own, consequence] of OWN_KEYS) {
    if ((counts[starts.indexOf(own)] ?? 0) === 0) continue;
    runtime.warn?.(
      `${name}(${show(prefix)}) has deleted the keys under "${own}", so ${consequence}; keep your keys under a prefix, and delete only that`,
    );
  }
  options.onRevision?.(revision);
  return counts.reduce((sum, count) => sum + count, 0);
}
