/**
 * Feature gates for rolling upgrades: the cluster version with which each feature takes effect. The cluster version
 * rises only once all nodes support it (versions.ts). Code asks for a feature by name, and never compares a number.
 */
export const SINCE = {
  /** The log records the cluster version. */
  versionEntries: 2,
  memberChanges: 2,
  shards: 2,
  /** etcd's commands, and the fields that they need in items, results and snapshots. */
  etcdApi: 2,
  /** Keys are ordered by their UTF-8 bytes, and snapshots have the longer header. */
  byteKeys: 2,
  /** The log records the time and the renewals of leases, and one entry expires many. */
  leaseClock: 2,
  leaseOwners: 2,
  /** Large deletes, transactions and the history are applied in bounded steps. */
  boundedWork: 2,
  /** Leases and the overhead of values count against the size limit. */
  surcharges: 2,
  /** Watches are streams, and lists say their order and count. */
  streams: 2,
  rangeConditions: 2,
  /** TTLs above 24 days, and TTLs on conditional puts and in transactions. */
  generalTtls: 2,
  increment: 2,

  clusterIdentity: 3,
  addressAnnouncements: 3,
  /** A shard is copied while it serves, and its move can be cancelled. */
  liveMoves: 3,
  /** Snapshots and shards are verified where they arrive. */
  transferChecksums: 3,
  replicaComparison: 3,
  /** Long values and the history count against the machine's memory instead of the heap. */
  memoryBudget: 3,
  boundedResults: 3,
  /** Users' secrets overlap and outlive the nodes' secret, and removed users are remembered. */
  userDetails: 3,
  ttlDowntime: 3,
  /** `touch`, `keepTtl`, `increment` with a TTL, and `remainingMs`. */
  ttlCalls: 3,
  listFlags: 3,
  expireIfEmpty: 3,
  /** A restore derives its revisions from the clock on a scale that depends on the store's own. */
  scaledRestoreFloor: 3,

  /**
   * When replicas are compared, one that was copied from another does not count separately from its source. An operator
   * can settle a conflict between replicas.
   */
  independentWitnesses: 4,
  /** The source's replicas confirm a shard's digest before its move is published. */
  confirmedMoves: 4,
  /** Moving a shard, or abandoning a lost shard group, reserves disk space at its target. */
  diskClaims: 4,
  /** A log entry cancels ("recalls") the watches and paged reads that a leader served while its state had diverged. */
  recalls: 4,
  /** A key with a TTL has a wall-clock deadline, and a suspend counts as downtime. */
  ttlDeadlines: 4,
  /** The default limits follow the memory of a majority, and the log records each member's. */
  sharedLimits: 4,
  /** Snapshots hold pages of records, and short items count against the memory instead of the heap. */
  packedPages: 4,

  /** A step of a transaction adds to an integer, within bounds. */
  incrementSteps: 5,

  /** Each result in a callback's batch (`submitAll`) is copied before the next item is applied. */
  copiedBatchResults: 6,
  /** A transaction's lists may have 10,000 elements instead of 1,024. */
  largeTransactions: 6,
} as const;

export type Feature = keyof typeof SINCE;

export function supports(clusterVersion: number, feature: Feature): boolean {
  return clusterVersion >= SINCE[feature];
}
