// Describes a cluster that has not begun, for the nodes' logs, their replies to clients, and `kvraft status`. The
// dashboard shares this module, so it must not use Node.js APIs.

export const FOUNDING_ADVICE =
  "start every node of the nodes setting; if this cluster has run before, check the data directories of the empty nodes";

/** `awaited` are the ids of the founders that have not answered. */
export function describeFounding(awaited: readonly number[]): string {
  return `a new cluster begins only once all its nodes have answered, and there is no answer from node ${awaited.join(", ")}`;
}
