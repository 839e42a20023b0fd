// Describes a cluster that has not begun, for the nodes' logs, their replies to clients, and `kvraft status`. The
// dashboard shares this module, so it must not use Node.js APIs.

export const FOUNDING_ADVICE =
  "start every node of the nodes setting; if this cluster has run before, check the data directories of the empty nodes; " +
  "if it is new, you may instead leave the missing nodes out, start on new data directories, and add those nodes later";

/** `awaited` are the ids of the founders that have not answered. */
export function describeFounding(awaited: readonly number[]): string {
  return `a new cluster begins only once all its nodes have answered, and there is no answer from node ${awaited.join(", ")}`;
}

/** An empty node cannot tell a first start from the loss of every disk, so the advice covers both. */
export const JOIN_ADVICE =
  "if this is the cluster's first start, restart the nodes without join (--join, KVRAFT_JOIN); " +
  "if it has run before, check their data directories, or restore a backup";
