// Notices adapters that would share their keys by accident, because the program gave them no prefix.

import { emitWarning, getOrMake, visibleJson } from "../runtime/index.js";
import type { PrefixedKeys } from "./prefixed-keys.js";

/** For each Clerk, the number of adapters that have taken each default prefix. */
const claims = new WeakMap<object, Map<string, number>>();

/**
 * Registers an adapter that uses the default prefix, before its first call. The second adapter with the same Clerk and
 * prefix causes a warning, and `onTaken` is called for all but the first.
 */
export function claimDefaultPrefix(
  name: string,
  { source, prefix }: PrefixedKeys,
  consequence = "each reads, overwrites and clears the other's entries",
  onTaken?: () => void,
): void {
  const claim = async (clerk: object): Promise<void> => {
    const counts = getOrMake(claims, clerk, () => new Map<string, number>());
    const count = (counts.get(prefix) ?? 0) + 1;
    counts.set(prefix, count);
    if (count === 2) {
      emitWarning(
        `${name}: two stores on one Clerk have the default prefix ${visibleJson(prefix)}, so ${consequence}. ` +
          "Give each its own prefix, because only prefixes are safe across processes",
      );
    }
    if (count > 1) onTaken?.();
  };
  // If the Clerk never arrives, the adapter's calls report why.
  source.use(claim).catch(() => {});
}
