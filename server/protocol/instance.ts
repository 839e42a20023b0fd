// An instance is one life of a cluster: each restore begins a new one. Its id starts with the revision at which it began, so a
// client can tell which of two instances is the later one. A cluster that was never restored has the id null.

import { randomBytes, type Runtime } from "../../runtime/index.js";
import { NAMED_RESTORE, type InstanceId } from "../../transport/index.js";

const RANDOM_BYTES = 8;

/** The kinds of restore: of a backup with an identity, of one without, and as a copy that no client may follow. */
export type RestoreKind = "successor" | "named" | "trial";

/** A trial's id starts with a negative number, so that clients of older releases take it for an earlier instance. */
export function newInstanceId(floor: number, kind: RestoreKind, runtime: Runtime): string {
  const id = `${floor}-${randomHex(runtime)}`;
  return { successor: id, named: id + NAMED_RESTORE, trial: `-${id}` }[kind];
}

export function floorOf(id: InstanceId | undefined): number {
  return Number.parseInt(id ?? "0", 10) || 0;
}

export function newClusterIdentity(runtime: Runtime): string {
  return randomHex(runtime);
}

function randomHex(runtime: Runtime): string {
  return Buffer.from(randomBytes(runtime, RANDOM_BYTES)).toString("hex");
}
