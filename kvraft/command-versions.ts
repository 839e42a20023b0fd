// The cluster version that each command and query needs.

import { Internal } from "../runtime/index.js";
import { MIN_SERVING_VERSION, SINCE, VersionError } from "../service/internal.js";
import { minClusterVersion } from "./command-table.js";
import { ListQueryAt, QueryKind, type Query } from "./commands.js";

/** Returns the cluster version that a client must confirm before it sends this query, or 0 if it need not ask. */
export function minVersionOfQuery(query: Query): number {
  if (typeof query === "string") return 0;
  // A server of 0.13.0 below this version would answer without the TTLs that the flags ask for.
  return query[0] === QueryKind.list && query[ListQueryAt.flags] !== undefined ? SINCE.listFlags : 0;
}

/** Returns the error for a reply that shows an older server below `MIN_SERVING_VERSION`, but not its exact version. */
export function belowServingVersion(): VersionError {
  return new VersionError(
    `this call needs cluster version ${MIN_SERVING_VERSION}, but a lower one is in force; upgrade and start all nodes, ` +
      'and remove maxClusterVersion if it is set. "kvraft status" shows the versions',
  );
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
