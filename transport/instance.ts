// A restored cluster has the name, ids and secrets of the cluster that was backed up, but another history. Its instance id tells
// the two apart, and nodes of different instances refuse each other.

import { RefusedError } from "./errors.js";

/** The id of a cluster's instance, or null if the cluster was never restored. Release 0.1.0 sends none, which means null. */
export type InstanceId = string | null;

/** The instance of an empty node. It talks to nodes of any instance, until a cluster admits it. */
export const ANY_INSTANCE = "*";

/** Returns the error with which two nodes refuse each other, or null if they may talk. */
export function instanceRefusal(called: InstanceId, caller: InstanceId): RefusedError | null {
  if (called === caller || called === ANY_INSTANCE || caller === ANY_INSTANCE) return null;
  const describe = (id: InstanceId): string => (id === null ? "the original cluster" : `the restored cluster ${id}`);
  return new RefusedError(
    "cluster",
    `the called node belongs to ${describe(called)}, the caller to ${describe(caller)}; stop the nodes from before the restore`,
  );
}
