// The list of marks. A mark is a named rare state; the sweep counts the seeds that reach it. coverage/ and the
// simulated clients report them.

/** Rare states that a run may reach. A sweep counts the seeds that reach each; an unreached mark is a blind spot. */
export const MARKS = {
  // Elections.
  preVoteLost: "a pre-vote was lost",
  electionWon: "a leader was elected",
  electionLost: "a campaign was lost to another candidate's term or a refusal",
  splitVote: "two candidates of one term",
  reelected: "a server became leader again in a later term",
  voteRefusedSticky: "a vote was refused because a leader is alive",
  voteRefusedLog: "a vote was refused because the candidate's log is behind",
  checkQuorumStepDown: "a leader that reached no majority stepped down",
  deposedByTerm: "a leader learned of a later term",
  candidateFollowed: "a candidate found that another leads its term",
  transferCampaign: "a server campaigned at the leader's request",
  transferDone: "leadership was transferred",
  transferFailed: "a leadership transfer failed",
  // Replication.
  conflictTruncation: "a follower truncated conflicting entries",
  truncationOverTerms: "entries of more than one term were truncated at once",
  mismatch: "an append did not match the follower's log",
  oldAppend: "an append of an earlier term came late",
  oldReply: "a reply of an earlier term came late",
  repeatedAppend: "an append contained only existing entries",
  windowFull: "a follower's window was full",
  retreat: "a leader abandoned its appends in flight and probed again",
  commitOfOldTerm: "a new leader committed entries of earlier terms",
  leaderLostWrites: "a leader's entries were truncated after it was deposed",
  commitWithoutLeaderDisk: "an entry was committed before it was durable on its leader",
  // Snapshots.
  snapshotTaken: "a snapshot was taken",
  snapshotInstalled: "a follower installed a snapshot",
  snapshotReplacedLog: "an installed snapshot replaced a log that does not continue from it",
  snapshotChunked: "a snapshot was sent in several chunks",
  snapshotStale: "a stale snapshot arrived",
  snapshotRestart: "a snapshot transfer restarted",
  behindCompaction: "a new leader needed a snapshot for a follower at once",
  // Reads and clients.
  readWaitedForNoop: "a read waited for the first commit of the term",
  readLost: "a read was lost with leadership",
  readByLease: "a read was answered by lease",
  readBatch: "one round confirmed several reads",
  duplicateSuppressed: "a duplicate write was suppressed",
  sessionExpired: "a write met an expired session",
  sessionEvicted: "a session was evicted from a full session table",
  sessionEnded: "a client ended its session",
  largeValue: "a value of 64 KB or more was written",
  refused: "a write was refused because the store was full",
  gaveUp: "a client gave up an operation that may have happened",
  gaveUpUnsent: "a client gave up an operation that did not happen",
  // Clients that coordinate.
  watchResumed: "a watch resumed where another had ended",
  watchCompacted: "a watch requested compacted revisions",
  lockTaken: "a client did not wait for a lock",
  lockLost: "a lock was lost while a client held it",
  lockRefused: "a resource refused an old token",
  transactionRetried: "a transaction was retried after a conflict",
  boundHit: "a transaction was refused because an increment would pass its bound",
  largeCommitted: "a transaction of over 1,024 writes was committed",
  ttlOverOutage: "the whole cluster was down while TTLs were running",
  ttlOutlivedLeader: "a leader was restarted while many TTLs were running",
  waiterCancelled: "a waiter left a long lock queue before it was served",
  watchCancelled: "one of many watches on a clerk was cancelled",
  readAmongWrites: "a read began behind an uncommitted write of its client",
  wrongClockRead: "a job read a wall clock that was wrong",
  // Clients of etcd's API.
  etcdWriteFailed: "the store refused an etcd command",
  etcdReadWaited: "an etcd read began on a replica that was behind",
  etcdReadCompacted: "an etcd read requested a compacted revision",
  etcdWatchMoved: "an etcd watch resumed on a server",
  etcdWatchCompacted: "an etcd watch requested compacted revisions",
  // Changes of the members.
  voterAdded: "a learner was promoted",
  voterRemoved: "a voter was removed",
  leaderRemoved: "the leader was to be removed or replaced",
  diskReplaced: "a server returned under its id with a new disk",
  targetReplaced: "a new target replaced an unfinished one",
  changeUndone: "an uncommitted change of the members was overwritten",
  changeInherited: "a server became leader during a change of the members",
  // Disks and processes.
  tornTail: "recovery truncated a torn tail of the log",
  lostUnsynced: "recovery found less than was in flight",
  keptUnsynced: "recovery found more than was acknowledged",
  snapshotNotKept: "recovery found an older snapshot than the last that was taken",
  recoveredSnapshot: "a server started from a snapshot",
  voteLost: "a crash lost a vote that was not durable yet",
  diskFullWait: "a server waited for space",
  diskFailed: "a disk failure ended a server",
  allDown: "all servers were down at once",
  noMajorityUp: "no majority was up",
  leaderPaused: "a leader was paused",
  twoLeaders: "two servers believed that they lead, in different terms",
} as const;

/** The rare states of a sharded store. A sharded sweep counts these instead of the engine's. */
export const SHARD_MARKS = {
  shardMoved: "a shard moved to another group",
  movedBack: "a shard returned to a group that had it before",
  manyParts: "a shard travelled in more than three parts",
  writeMoved: "a write reached a group that no longer served its shard",
  retryAfterFreeze: "the old owner's session answered a retry after the freeze",
  sourceLeaderChanged: "the source got a new leader during a copy",
  targetLeaderChanged: "the target got a new leader during a copy",
  arrivingRestored: "a snapshot with an arriving shard was restored",
  frozenRestored: "a snapshot with a frozen shard was restored",
  attemptSuperseded: "a part of a superseded attempt was refused",
  attemptReplaced: "a new attempt replaced the parts of an earlier one",
  lateInstall: "a part arrived after its shard had been installed",
  historyDiffered: "two servers had different histories of a frozen shard",
  moveBlocked: "a move found no capacity at its target",
  diedBeforeRequest: "a mover died before it sent a request",
  diedDuringRequest: "a mover died with a request in flight",
  "diedAfter.recorded": "a mover died after it had recorded a move",
  "diedAfter.frozen": "a mover died after the freeze",
  "diedAfter.installed": "a mover died after the install",
  "diedAfter.published": "a mover died after it had published the new owner",
  "diedAfter.dropped": "a mover died after the drop",
  "diedAfter.cancelled": "a mover died after it had cancelled a move",
  writeDuringCopy: "a write was applied while its shard was being copied",
  moveCancelled: "a move was cancelled, and its owner served again",
  frozenResumed: "a frozen shard served again at its owner",
  installedDropped: "the target of a cancelled move dropped a whole copy",
  partDamaged: "a part of a shard was damaged on its way",
  targetDestroyed: "the target of a move was destroyed for good",
  moverStalled: "a mover was paused or cut off, and continued later",
  leaseMoved: "a lease that its owner renews moved with its shard",
  ttlMoved: "a running TTL moved with its shard",
  watchMoved: "one watch saw changes before and after a move",
  scanMoved: "a shard moved during a scan",
  switchedOff: "a group was switched off after it had left",
  switchedOn: "a group that had been switched off joined again",
  groupLeft: "a write in doubt failed with GROUP_LEFT",
  groupFull: "a write was refused because of its group's limits",
} as const;

/** The rare states that only whole nodes reach. A sweep of whole nodes counts these in addition to the engine's. */
export const NODE_MARKS = {
  proxyReloaded: "a proxy reloaded gracefully",
  proxyRestarted: "a proxy restarted, and reset its connections",
  hintBehindProxy: "a follower suspected that its leader had died behind a proxy",
} as const;

export type Mark = keyof typeof MARKS | keyof typeof NODE_MARKS | keyof typeof SHARD_MARKS;

/** The marks that Paxos can reach too. For Paxos, read "term" as "ballot". */
const SHARED = [
  ...(["readLost", "readByLease", "readBatch", "duplicateSuppressed", "sessionExpired", "sessionEvicted"] as const),
  ...(["sessionEnded", "largeValue", "refused"] as const),
  ...(["gaveUp", "gaveUpUnsent", "checkQuorumStepDown", "reelected", "leaderPaused", "twoLeaders"] as const),
  ...(["transferDone", "transferFailed", "windowFull", "retreat", "oldReply", "commitWithoutLeaderDisk"] as const),
  ...(["snapshotTaken", "snapshotInstalled", "snapshotChunked", "snapshotRestart", "leaderLostWrites"] as const),
  ...(["tornTail", "lostUnsynced", "keptUnsynced", "snapshotNotKept", "recoveredSnapshot", "diskFullWait"] as const),
  ...(["diskFailed", "allDown", "noMajorityUp"] as const),
  ...(["watchResumed", "watchCompacted", "lockTaken", "lockLost", "lockRefused", "transactionRetried"] as const),
  ...(["ttlOutlivedLeader", "ttlOverOutage", "waiterCancelled", "watchCancelled", "wrongClockRead"] as const),
  ...(["readAmongWrites", "boundHit", "largeCommitted"] as const),
  ...(["etcdWriteFailed", "etcdReadWaited", "etcdReadCompacted", "etcdWatchMoved", "etcdWatchCompacted"] as const),
  ...(["voterAdded", "voterRemoved", "leaderRemoved", "diskReplaced", "targetReplaced"] as const),
] satisfies readonly Mark[];

const PAXOS_OWN = {
  // Phase 1.
  probeRefused: "a server asked whether it could take over, and was refused",
  probeRefusedGone: "a probe was refused because the asker would first need a snapshot",
  promiseRefusedSticky: "a promise was refused because a leader is alive",
  promiseRefusedOld: "a promise was refused because a higher ballot was promised",
  promiseRepeated: "a ballot was promised once more",
  promiseInParts: "a promise's votes needed several messages",
  duelingProposers: "two servers campaigned at once",
  phase1Won: "a server took over for the whole log",
  phase1Lost: "a candidate learned of a higher ballot, or was refused",
  takeOverAsked: "a server campaigned at the leader's request",
  candidateBehind: "a candidate found that acceptors know more to be chosen",
  leaderLearns: "a leader took over while it still had to learn what was chosen",
  holeFilled: "a hole was filled with a no-op",
  valueAdopted: "a leader proposed the value of an earlier ballot again",
  valueOfOthersAdopted: "the value was one that the leader had not voted for itself",
  promiseRefusedMembers: "a promise was refused because the proposer had not learned the newest members",
  membersAdopted: "phase 1 found an entry of members",
  // Phase 2.
  acceptRefused: "an acceptor refused a vote in a lower ballot than it has promised",
  acceptUnprepared: "an acceptor voted in a ballot that it was not asked to promise before",
  acceptRepeated: "an accept brought only what was voted for already",
  voteOverwritten: "a vote was replaced by one for another value in a higher ballot",
  voteRepeated: "a vote was replaced by one for the same value in a higher ballot",
  chosenOutOfOrder: "an instance was chosen before one in front of it",
  deposedByBallot: "a leader learned of a higher ballot",
  // Learning.
  oldVoteNotTaken: "a learner did not take its vote of an earlier ballot for what was chosen",
  learnedRange: "a server learned a range of chosen values",
  learnedElsewhere: "a learner asked another server",
  snapshotWithVotes: "a snapshot was taken while there were votes beyond it",
  // Reads and disks.
  readWaitedForPhase1: "a read waited until what phase 1 had found was chosen",
  promiseLost: "a crash lost a promise that was not durable yet",
} as const;

export type PaxosMark = keyof typeof PAXOS_OWN | (typeof SHARED)[number];

/** The descriptions of the marks that Paxos can reach. */
export const PAXOS_MARKS: Readonly<Record<string, string>> = {
  ...PAXOS_OWN,
  ...Object.fromEntries(SHARED.map((name) => [name, MARKS[name]])),
};
