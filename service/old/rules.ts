// The rules by which logs and snapshots of earlier cluster versions were written. Only old data needs them.
//
// A replica that replays an old entry must reach the same state as one that applied it at the time, so each old rule
// stays, even if it is a flaw. A search for a rule's name finds its branch.
// test/stored/old-rules.test.ts switches off each rule, and shows the stored data that needs it.

/** Each rule with the first cluster version in which it no longer holds. Version 0 stands for data format 1. */
export const OLD_RULES = {
  /** An item's `created` and `modified` are 0, as they are after a restore from a snapshot of that format. */
  itemsWithoutRevisions: 1,
  /** A key that is deleted and put again restarts at version 1. */
  keyVersionsRestart: 1,

  /** Keys are in JavaScript's order of strings, and not in that of their bytes (kvraft/store/old/keys.ts). */
  keysInUtf16Order: 2,
  /** A snapshot lacks the lease clock, the owners of leases and each item's `base`. */
  shortSnapshots: 2,
  /** An item's `base` is 0, because a snapshot cannot store it. */
  itemsWithoutBase: 2,
  /** An item of data format 1 shows the revision 0 instead of 1. */
  unknownRevisionIsZero: 2,
  /** The history records the whole old text of an append, because a snapshot cannot store its length instead. */
  appendsRecordWholeText: 2,
  /** The keys of a large lease are deleted one by one. */
  eagerRevocation: 2,
  /** A bulk delete detaches its keys from their leases at once, because rollbacks and snapshots depend on that. */
  eagerDetaching: 2,
  /** A transaction has no dry run, so the store's limits may refuse it before a step's own mistake does. */
  noDryRun: 2,
  /** A rollback revives only the leases that had ended before it, and so loses the TTL of a key that it restores. */
  rollbackLosesLease: 2,
  /** A key that such a rollback has left with a lease's id is not attached to a new lease with that id. */
  staleLeaseIdsStay: 2,
  /** Every lease may get keep-alives, because a snapshot cannot tell which do. */
  allLeasesAreRenewed: 2,
  /** An item counts as its key, its value and a fixed overhead (kvraft/store/items/footprint.ts). */
  plainSizes: 2,
  /** The store's size leaves out the leases, so each grant adds up all of them. */
  grantCountsAllLeases: 2,
  /** The members cannot change, so the setting `nodes` must name the founders. */
  fixedMembers: 2,

  /** A shard group drops only a frozen copy of a shard, because no move is ever cancelled. */
  onlyFrozenShardsDrop: 3,
  /** A shard that arrives loses the clock by which its TTLs expire. */
  arrivalsLoseTtlClock: 3,
  /** A restore begins at a revision of 16 digits, because an earlier restore of the same backup may have done so. */
  largeRestoreScale: 3,
  /** A replica applies all commands of a request, however large their results are. */
  unboundedResults: 3,

  /** Every item counts as a JavaScript object, even if this replica has packed it. */
  objectSizes: 4,
  /** The lease of a lock needs no room on the heap. */
  freeLeaseObjects: 4,
  /** A transaction deletes small ranges at once, however long its undo log is. */
  unboundedUndoLog: 4,
  /** A key with a TTL has no wall-clock deadline. */
  ttlsWithoutDeadlines: 4,
  /** A shard that arrives loses those deadlines. */
  arrivalsLoseDeadlines: 4,
  /** A snapshot has rows, and no pages. */
  snapshotsWithoutPages: 4,

  /** The results of a callback's batch (`submitAll`) are copied only after its last item. */
  sharedBatchResults: 6,
};

export type OldRule = keyof typeof OLD_RULES;

export function followsOldRule(clusterVersion: number, rule: OldRule): boolean {
  return clusterVersion < OLD_RULES[rule];
}
