// The key at which `kvraft list` starts, which --from or --after gives. Two mistakes with that key would select the
// wrong keys: leaving out its prefix, and copying it from the output with its escapes.

import { countKeys, type ListOptions } from "../../../kvraft/internal.js";
import { InvalidArgumentError, visibleJson } from "../../../runtime/index.js";
import { warn } from "../command.js";
import { reportAs } from "../options.js";
import type { Outside } from "../outside.js";
import type { StoreContext } from "../store-options.js";
import { hasEscape } from "./cells.js";

/**
 * Refuses a key without its prefix. Escapes only cause a warning, because scripts pass keys as they are stored, and a
 * key with a backslash may have been deleted since the previous page.
 */
export async function checkStart(
  { client, limits }: StoreContext,
  prefix: string,
  { from, after }: ListOptions,
  outside: Outside,
): Promise<void> {
  const start = from ?? after;
  if (start === undefined) return;
  const flag = from === undefined ? "--after" : "--from";

  if (!start.startsWith(prefix)) {
    const problem = `${flag} ${visibleJson(start)} lacks the prefix ${visibleJson(prefix)}`;
    throw new InvalidArgumentError(`${problem}; pass a whole key, such as ${visibleJson(prefix + start)}`);
  }

  if (!hasEscape(start)) return;
  const onlyStart = { ...limits, from: start, before: `${start}\0` };
  const stored = await countKeys(client.clerk, prefix, onlyStart).catch(reportAs("list"));
  if (stored > 0) return;
  const problem = `the key of ${flag} is not stored, and its escapes are not decoded, so keys may be skipped or repeated`;
  warn(outside, `${problem}; take the key from the output of --json`);
}
