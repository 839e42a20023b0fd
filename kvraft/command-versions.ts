// The cluster version that each command and query needs.

import { Internal } from "../runtime/index.js";
import { SINCE } from "../service/internal.js";
import { minClusterVersion } from "./command-table.js";
import { ListQueryAt, QueryKind, type Query } from "./commands.js";

/** Returns the cluster version that a client must confirm before it sends this query, or 0 if it need not ask. */
export function minVersionOfQuery(query: Query): number {
  if (typeof query === "string") return 0;
  return query[0] === QueryKind.list && query[ListQueryAt.flags] !== undefined ? SINCE.listFlags : 0;
}

/**
 * Tells the generic client (service/client/) which cluster version each call needs, so that it holds back the calls
 * that the cluster does not allow yet. In the names of these members, "rules" means "version".
 */
export const VERSION_GATE = {
  minRules: minClusterVersion,
  // This key is a symbol, because the check of queries is not part of the public API.
  [Internal.minQueryRules]: minVersionOfQuery,
  // A user's state machine numbers its versions itself. This says that the store uses the cluster version instead.
  followsClusterVersion: true,
} as const;
