// `Clerk.deleteRange`. Locks and jobs are ordinary keys, so a short prefix such as "" deletes them too, which its
// caller rarely means. Such a range is deleted in parts, by one transaction, so that their counts show whether to warn.

import type { Runtime } from "../../../runtime/index.js";
import { JOBS, LOCKS, OpKind } from "../../commands.js";
import { show } from "../../errors.js";
import { prefixEnd } from "../../keys.js";
import { Known } from "../arguments.js";
import { spanToDelete } from "./bounds.js";
import type { DeleteBounds, KvCallOptions } from "../call-options.js";
import { accepted, requestOptionsOf, submit, type StoreClient } from "../calls.js";

/** The prefixes of the clerk's own keys in ascending order, and the consequence of deleting those. */
const OWN_KEYS = new Map([
  [JOBS, "periodic jobs have lost their locks and their progress"],
  [LOCKS, "locks that were held are free, although their holders may still be at work"],
]);

/**
 * Returns the keys at which a range is divided: the start and the end of each prefix in `OWN_KEYS` that lies within it.
 */
function cutsOf(prefix: string, from: string, before: string): string[] {
  const nested = [...OWN_KEYS.keys()].filter((own) => own !== prefix && own.startsWith(prefix));
  const edges = nested.flatMap((own) => [own, prefixEnd(own)]);
  return edges.filter((edge) => edge > from && (before === "" || edge < before));
}

export async function deleteRange(
  client: StoreClient,
  runtime: Runtime,
  prefix: string,
  options: KvCallOptions & DeleteBounds,
): Promise<number> {
  const name = "deleteRange";
  const [, from, before] = spanToDelete(name, prefix, options, Known.deleteRange);
  const cuts = cutsOf(prefix, from, before);
  // The call is ordered with this clerk's other calls on any key under the prefix.
  const touched = { keys: [], prefixes: [prefix] };
  const call = requestOptionsOf(name, options, /* key */ prefix, touched);

  if (cuts.length === 0) {
    const reply = await submit(client, [OpKind.deleteRange, prefix, from, before], call);
    const [revision, count] = accepted(name, prefix, reply);
    options.onRevision?.(revision);
    return count;
  }

  // Each part ends where the next one starts. The transaction has no conditions, and so no operations for their
  // failure.
  const starts = [from, ...cuts];
  const parts = starts.map((start, i) => [OpKind.deleteRange, prefix, start, cuts[i] ?? before] as const);
  const result = await submit(client, [OpKind.transaction, [], parts, []], call);
  const [, revision, results] = accepted(name, prefix, result);
  const counts = results.map(Number);

  // The part that starts at such a prefix holds only its keys. There is none if the range misses the prefix. Nor is
  // there one if the range starts in the middle of those keys, which causes no warning.
  for (const [own, consequence] of OWN_KEYS) {
    const part = starts.indexOf(own);
    const hasDeletedOwnKeys = part >= 0 && (counts[part] ?? 0) !== 0;
    if (!hasDeletedOwnKeys) continue;
    runtime.warn?.(
      `${name}(${show(prefix)}) has deleted the keys under "${own}", so ${consequence}; keep your keys under a prefix, and delete only that`,
    );
  }
  options.onRevision?.(revision);
  return counts.reduce((sum, count) => sum + count, 0);
}
