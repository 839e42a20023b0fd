// How the writes of this folder depend on the cluster version. The keyspace and the limits make their own checks of it.
//
// The *cluster version* (`context.rules`) rises through the log, once all servers support the next one. A server that
// replays an old command must reach the same state as one that applied it at the time, so old behaviour stays, even if
// it is worse. Under the current version, everything below is true. Version 0 stands for release 0.1, which had none.

import { CLUSTER_VERSION, supports } from "../../../service/internal.js";
import type { WriteContext } from "../refusals.js";

export interface Behaviour {
  /**
   * An item records the revisions that created and modified it. In version 0 both are 0, to match a replica that has
   * restored the item from a snapshot of release 0.1, which stores neither.
   */
  readonly itemsHaveRevisions: boolean;
  /** A key that is deleted and put again starts above its old version. In cluster version 0, it restarted at 1. */
  readonly keyVersionsAreUnique: boolean;
  /** An item records its `base`, which a snapshot of version 1 cannot store. */
  readonly itemsHaveBase: boolean;
  /** The history may record an append as the old length. A snapshot of version 1 needs the whole old text. */
  readonly recordsAppendAsLength: boolean;
  /** The keys of a large lease are deleted lazily. Version 1 deletes them one by one. */
  readonly revokesLazily: boolean;
  /** The store's size includes its leases. In version 1 it does not, so each grant adds up all of them. */
  readonly sizeIncludesLeases: boolean;
  /** A lease records whether it gets keep-alives. A snapshot of version 1 cannot, so there every lease may get them. */
  readonly tracksKeepAlives: boolean;
  /**
   * A put with a TTL attaches its key even if the key already has the id of the new lease. A rollback in version 1 can
   * leave such an id behind, when it drops an earlier lease with that id.
   */
  readonly repairsStaleLeaseIds: boolean;
  /** A transaction with a long undo log deletes even small ranges lazily. From version 4 on. */
  readonly limitsUndoLog: boolean;
  /** A key with a TTL has a wall-clock deadline. From version 4 on. */
  readonly ttlsHaveDeadlines: boolean;
}

function behaviourAt(version: number): Behaviour {
  return {
    itemsHaveRevisions: version !== 0,
    keyVersionsAreUnique: version > 0,
    itemsHaveBase: supports(version, "etcdApi"),
    recordsAppendAsLength: supports(version, "boundedWork"),
    revokesLazily: supports(version, "boundedWork"),
    sizeIncludesLeases: supports(version, "surcharges"),
    tracksKeepAlives: supports(version, "leaseClock"),
    repairsStaleLeaseIds: supports(version, "leaseClock"),
    limitsUndoLog: supports(version, "packedPages"),
    ttlsHaveDeadlines: supports(version, "ttlDeadlines"),
  };
}

/** Built once, so that a write allocates nothing to look its behaviour up. */
const BY_VERSION = Array.from({ length: CLUSTER_VERSION + 1 }, (_, version) => behaviourAt(version));

export function behaviourOf({ rules: version }: WriteContext): Behaviour {
  return BY_VERSION[Math.min(version, CLUSTER_VERSION)] as Behaviour;
}
