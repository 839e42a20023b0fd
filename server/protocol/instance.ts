// Creates and reads instance ids. Each restore from a backup begins a new instance of a cluster, whose nodes must not
// mix with those of the old one. A cluster that was never restored has the id null.
//
// An id is the floor, which is the revision at which the instance began, followed by random digits. A client moves only
// to an instance with a higher floor (../client/home.ts).
//
// For example, a restore at floor 5000 gets an id like "5000-9f3c…". Null counts as floor 0, so the original cluster's
// clients move to it once the original has no leader. They never move to a trial restore, whose id "-5000-9f3c…" reads
// as floor -5000.

import { randomBytes, type Runtime } from "../../runtime/index.js";
import { ANY_INSTANCE, isNamedRestore, NAMED_RESTORE, type InstanceId } from "../../transport/index.js";

const RANDOM_BYTES = 8;
/**
 * Marks an identity from which etcd's cluster id derives. Release 0.13.0 derives that id from the cluster's name
 * alone, so a cluster that has run them must keep doing so. They treat a marked identity like any other, if it has only
 * letters and digits.
 */
const FOUNDING_SUFFIX = "n";

/**
 * The kinds of restore: "successor" is of a backup that has its cluster's random identity, "named" of a backup without
 * one, and "trial" makes a copy that no client may follow.
 */
export type RestoreKind = "successor" | "named" | "trial";

/** A trial's id starts with a negative number, so that no client takes it for a later instance of its cluster. */
export function newInstanceId(floor: number, kind: RestoreKind, runtime: Runtime): string {
  const id = `${floor}-${randomHex(runtime)}`;
  return { successor: id, named: id + NAMED_RESTORE, trial: `-${id}` }[kind];
}

export function floorOf(id: InstanceId | undefined): number {
  return Number.parseInt(id ?? "0", 10) || 0;
}

/** A node's cluster and instance. The instance is undefined, or `ANY_INSTANCE`, while the node is empty. */
export interface Lineage {
  readonly identity: string | null;
  readonly instanceId: InstanceId | undefined;
}

/** Whether `later` belongs to a later restore of the cluster of `earlier`. A trial restore is on neither side. */
export function isRestoreOf(later: Lineage, earlier: Lineage): boolean {
  if (earlier.instanceId === undefined || earlier.instanceId === ANY_INSTANCE) return false;
  const isSameCluster = later.identity === earlier.identity || isNamedRestore(later.instanceId);
  const earlierFloor = floorOf(earlier.instanceId);
  return isSameCluster && earlierFloor >= 0 && floorOf(later.instanceId) > earlierFloor;
}

/** `isFounding` is true for a cluster that begins now, and false for one that is upgraded or restored. */
export function newClusterIdentity(runtime: Runtime, isFounding = false): string {
  return randomHex(runtime) + (isFounding ? FOUNDING_SUFFIX : "");
}

/** Whether an identity was drawn with `isFounding`. */
export function isFoundingIdentity(identity: string): boolean {
  return identity.endsWith(FOUNDING_SUFFIX);
}

function randomHex(runtime: Runtime): string {
  return Buffer.from(randomBytes(runtime, RANDOM_BYTES)).toString("hex");
}
