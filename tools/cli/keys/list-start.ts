// The key at which `kvraft list` starts, which --from or --after gives. Two mistakes with that key select the wrong
// keys without an error: leaving out its prefix, and copying it from the output with its escapes.

import { countKeys, toByteString, type ListOptions } from "../../../kvraft/internal.js";
import { visibleJson } from "../../../runtime/index.js";
import { warn } from "../command.js";
import { reportAs } from "../options.js";
import type { Outside } from "../outside.js";
import type { StoreContext } from "../store-options.js";
import { hasEscape } from "./cells.js";

/** Warns of both mistakes. The key keeps its meaning, because scripts pass keys as they are stored. */
export async function warnOfStart(
  { client, limits }: StoreContext,
  prefix: string,
  { from, after }: ListOptions,
  outside: Outside,
): Promise<void> {
  const start = from ?? after;
  if (start === undefined) return;
  const flag = from === undefined ? "--after" : "--from";

  if (!start.startsWith(prefix)) {
    const problem = `${flag} ${visibleJson(start)} lacks the prefix ${visibleJson(prefix)}, so it selects all keys or none`;
    return warn(outside, `${problem}; pass a whole key, such as ${visibleJson(prefix + start)}`);
  }

  if (!hasEscape(start)) return;
  const onlyStart = { ...limits, from: start, before: `${start}\0` };
  const stored = await countKeys(client.clerk, prefix, onlyStart).catch(reportAs("list"));
  if (stored > 0) return;
  const problem = `the key of ${flag} is not stored, and its escapes are not decoded, so keys may be skipped or repeated`;
  warn(outside, `${problem}; take the key from the output of --json`);
}

/**
 * Replaces a start that lacks the prefix with bounds that select the same keys. Otherwise the Clerk would warn too,
 * and name its own calls and options instead of the flags.
 */
export function withinPrefix(prefix: string, options: ListOptions): ListOptions {
  const { from, after, ...others } = options;
  const start = from ?? after;
  if (start === undefined || start.startsWith(prefix)) return options;

  // Such a start sorts before or after all keys with the prefix, and none of those keys sorts before the prefix.
  const isBeforeAll = toByteString(start) < toByteString(prefix);
  if (options.reverse) return isBeforeAll ? { ...others, after: prefix } : others;
  return isBeforeAll ? others : { ...others, before: prefix };
}
