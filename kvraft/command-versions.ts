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

/** Lets a client hold back the calls that the cluster version does not allow yet. "Rules" means that version. */
export const VERSION_GATE = {
  minRules: minClusterVersion,
  [Internal.minQueryRules]: minVersionOfQuery,
  followsClusterVersion: true,
} as const;
