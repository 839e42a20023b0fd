// The handshake's checks that both sides belong to the same cluster. Two ids tell clusters apart that share a name,
// node ids and secrets. The identity is a random id from the cluster's first start, and a restore from a backup keeps
// it. The instance id tells a restored cluster from the one that was backed up. Nodes that differ in either refuse each
// other.

import { RefusedError } from "./errors.js";

/** The id of a cluster's instance, or null if the cluster was never restored. */
export type InstanceId = string | null;

/** The instance of an empty node. It talks to nodes of any instance, until a cluster admits it. */
export const ANY_INSTANCE = "*";

/** Returns the error with which two nodes refuse each other, or null if they may talk. */
export function instanceRefusal(called: InstanceId, caller: InstanceId): RefusedError | null {
  if (called === caller || called === ANY_INSTANCE || caller === ANY_INSTANCE) return null;
  const describe = (id: InstanceId): string => (id === null ? "the original cluster" : `the restored cluster ${id}`);
  return new RefusedError(
    "cluster",
    `the called node belongs to ${describe(called)}, the caller to ${describe(caller)}; stop the nodes from before the restore, and keep their data`,
  );
}

/** The suffix of the instance id of a cluster that was restored from a backup without an identity. */
export const NAMED_RESTORE = "-by-name";

/** Whether only the cluster's name can tell a client that this instance is a restore of its cluster. */
export function isNamedRestore(id: InstanceId | undefined): boolean {
  return id?.endsWith(NAMED_RESTORE) === true;
}

/** Whether this is an `identityRefusal`, of either side. */
export function isIdentityRefusal(error: unknown): boolean {
  return error instanceof RefusedError && error.detail === "OTHER_IDENTITY";
}

/**
 * Returns the error with which two sides refuse each other, or null if they may talk. A side has no identity if it has
 * no persistence or has not learned it yet, and then only the handshake's other checks apply.
 */
export function identityRefusal(called: string | null, caller: string | null, address: string): RefusedError | null {
  if (called === null || caller === null || called === caller) return null;
  const what = `the node at ${address} belongs to cluster ${called}, the caller to cluster ${caller}`;
  return new RefusedError("cluster", `${what}; remove that address from the caller's nodes`, "OTHER_IDENTITY");
}

/**
 * Returns the called node's identity from a text that includes the message of `identityRefusal`. The wire has no field
 * for it.
 */
export function calledIdentityIn(message: string): string | undefined {
  return /(?<=belongs to cluster )\w+(?=, the caller)/.exec(message)?.[0];
}
