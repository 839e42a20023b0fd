/**
 * Feature gates for rolling upgrades: the cluster version with which each feature takes effect. The cluster version
 * rises only once all nodes support it (versions.ts). Code asks for a feature by name, and never compares a number.
 * To see the details of a feature, search for its name.
 */
export const SINCE = {
  /** The log records the cluster version. */
  versionEntries: 2,
  memberChanges: 2,
  shards: 2,
  /** etcd's commands, and the fields that they need in items, results and snapshots. */
  etcdApi: 2,
  /**
   * Keys are ordered by their UTF-8 bytes. The snapshot format that came with this order also records the clock by
   * which leases expire.
   */
  byteKeys: 2,
  /** The log records the clock by which leases expire, and their renewals, and one entry can expire many leases. */
  leaseClock: 2,
  /** A lease records the user who created it. */
  leaseOwners: 2,
  /** Large deletes, transactions and the history are applied in bounded steps. */
  boundedWork: 2,
  /** The size limit also counts the memory that leases, and the objects that hold values, take beyond their data. */
  surcharges: 2,
  /** Watches are streams. The same gate adds two fields to the result of listing keys: its key order, and a count. */
  streams: 2,
  /** A transaction can require that a range of keys is unchanged. */
  rangeConditions: 2,
  /** TTLs above 24 days, and TTLs on conditional puts and in transactions. */
  generalTtls: 2,
  increment: 2,

  /** The cluster has a random identity, which tells it from another cluster of the same name. */
  clusterIdentity: 3,
  addressAnnouncements: 3,
  /** A shard is copied while it serves, and its move can be cancelled. */
  liveMoves: 3,
  /** Snapshots and shards are verified where they arrive. */
  transferChecksums: 3,
  replicaComparison: 3,
  /** Long values and the history count against the host's memory instead of V8's heap. */
  memoryBudget: 3,
  /** A replica stops applying a request's commands once their results fill a reply. */
  boundedResults: 3,
  /**
   * A user's old secret can stay valid for a while beside the new one. Users' secrets survive a change of the nodes'
   * shared secret, and removed users are remembered.
   */
  userDetails: 3,
  /** The time during which the cluster was down counts against the TTLs of keys. */
  ttlDowntime: 3,
  /** `touch`, `keepTtl`, `increment` with a TTL, and `remainingMs`. */
  ttlCalls: 3,
  /** Keys can be listed in reverse order, and with their TTLs. */
  listFlags: 3,
  /** An entry can expire a lease on the condition that no key is attached to it. */
  expireIfEmpty: 3,
  /**
   * A store that is restored from a backup starts at a revision that follows the time of day, so that no revision is
   * used twice. This feature makes that revision smaller: at most 14 digits, unless the backup's revisions had more.
   */
  scaledRestoreFloor: 3,

  /**
   * If the hashes of replicas differ, the majority decides which state is right. With this feature, a replica that was
   * copied from another does not count a second time, and an operator can settle a conflict.
   */
  independentWitnesses: 4,
  /** The source's replicas confirm a shard's digest before its move is published. */
  confirmedMoves: 4,
  /** Moving a shard, or abandoning a lost shard group, reserves disk space at its target. */
  diskClaims: 4,
  /**
   * A leader's state may turn out to have diverged from the other replicas'. A log entry then invalidates ("recalls")
   * the watches and paged reads that it has served.
   */
  recalls: 4,
  /** A key with a TTL has a wall-clock deadline, and the time that a host was suspended counts as downtime. */
  ttlDeadlines: 4,
  /**
   * The log records how much memory each member has, and the default size limits are those that a majority can hold.
   */
  sharedLimits: 4,
  /** Snapshots hold pages of records, and short items count against the host's memory instead of V8's heap. */
  packedPages: 4,

  /** A step of a transaction adds to an integer, within bounds. */
  incrementSteps: 5,

  /**
   * If a program submits several items as one command (`submitAll`), each item's result is copied before the next item
   * is applied.
   */
  copiedBatchResults: 6,
  /** A transaction's lists may have 10,000 elements instead of 1,024. */
  largeTransactions: 6,
} as const;

export type Feature = keyof typeof SINCE;

export function supports(clusterVersion: number, feature: Feature): boolean {
  return clusterVersion >= SINCE[feature];
}
