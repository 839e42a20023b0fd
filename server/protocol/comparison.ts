// The types and the majority rules of a replica comparison, in which the replicas of a group hash their states at one
// log index (../node/group/comparer.ts). Nodes and clients share them. The dashboard imports this module, so it must
// not use Node.js APIs.

/** The service with which the replicas of one group compare their states. Only peers may call it. */
export const REPLICA_SERVICE = "Replica";

/**
 * The outcome of a comparison for one replica. A replica whose state was copied from another
 * counts as one with that source towards a majority.
 * - `agrees`: a majority of the voters have the same state as this replica.
 * - `differs`: a majority have the same state as each other, and this replica has another. It stops serving and
 *   rebuilds, unless it has a custom state machine that a rebuild has just failed to repair.
 * - `conflict`: some replicas differ, and no majority says which are right. Nothing is changed.
 * - `unconfirmed`: no replica is known to differ, but too few have answered for a majority.
 */
export type Verdict = "agrees" | "differs" | "conflict" | "unconfirmed";

/** A replica's part in its latest comparison. */
export interface ComparisonStatus {
  /** The index of the log entry at which the replicas compare their states. */
  readonly index: number;
  /**
   * The checksum of the state. It is null while it is being computed, and if the state machine has no
   * `canonicalSnapshot`.
   */
  readonly digest: string | null;
  /** The bytes that have been hashed or read back so far. */
  readonly bytes: number;
  /**
   * Whether the replica has finished hashing its state and, if an operator asked for the comparison, scrubbing its
   * files.
   */
  readonly isDone: boolean;
  /** The damaged files that this scrub has found. */
  readonly damagedFiles: number;
  /** The reason why the replica has given up, or null. */
  readonly failure: string | null;
  /** It is null until the other replicas have been asked. */
  readonly verdict: Verdict | null;
  /** Whether the state was a copy of another replica's, which no earlier comparison had confirmed. */
  readonly isCopy: boolean;
  /** @internal Present if the replica differs although it has been rebuilt, and goes on serving. */
  readonly differsAgain?: true;
}

/** The advice for a differing replica of a custom state machine, whose code is a likelier cause than the hardware. */
export const CHECK_CUSTOM =
  "test that the state machine is deterministic with checkStateMachine, and if it is, check this machine's memory";

/** The description and the advice for a replica that reports `differsAgain`. */
export const DIFFERS_AGAIN = {
  text: "its state differs from the majority's again after a rebuild, and it goes on serving that state",
  advice:
    "snapshot() or restore() may lose state, or apply() may not be deterministic; fix the state machine, and restart the node",
} as const;

/**
 * The nodes from which a state was copied, directly or not. It is empty for an independent replica, and null if they
 * are unknown.
 */
export type Sources = readonly number[] | null;

/** Returns the digest that a plain majority of the voters have, if there is one. `digests` is by node id. */
export function majorityDigest(digests: ReadonlyMap<number, string>, voters: readonly number[]): string | undefined {
  const found = voters.flatMap((id) => digests.get(id) ?? []);
  return found.find((digest) => 2 * found.filter((other) => other === digest).length > voters.length);
}

/**
 * Returns whether the voters that agree are all voters, or are still a majority if each copy and its source count once.
 */
export function isConclusive(
  agreeing: readonly number[],
  voters: number,
  sources: ReadonlyMap<number, Sources>,
): boolean {
  // Each family lists the nodes whose states may have a common origin.
  let families: (readonly number[])[] = [];
  for (const id of agreeing) {
    const own = sources.get(id);
    if (own === null) continue;
    const relatives = [id, ...(own ?? [])];
    const related = families.filter((family) => family.some((member) => relatives.includes(member)));
    families = [...families.filter((family) => !related.includes(family)), [...relatives, ...related.flat()]];
  }
  return 2 * families.length > voters || (agreeing.length === voters && voters > 0);
}

/**
 * Returns the verdict on the replica that has `digest`. `right` is the digest that a majority has established, if any.
 */
export function verdictOn(digest: string, digests: ReadonlyMap<number, string>, right: string | undefined): Verdict {
  if (right !== undefined) return right === digest ? "agrees" : "differs";
  return [...digests.values()].every((other) => other === digest) ? "unconfirmed" : "conflict";
}
