// The invariants that the sweep checks. Each comment continues the text below it, to which its "it" or "one" refers.
// Names such as `calm` are scenarios of plan/scenarios.ts. Healing is the end of a run's faults.

/**
 * The invariants that a run may violate. Code uses the keys. The texts are stable too: they are `rule` in a sweep's
 * JSON output.
 */
export const INVARIANTS = {
  // Black box: what clients see.
  /** Violated when no legal order explains the history. */
  linearizable: "linearizability",
  /** Violated when the checker exhausts its budget, which counts as a failure. */
  undecided: "linearizability could not be decided",
  /** Violated when an append appears twice. */
  exactlyOnce: "each write happens once",
  /** Violated when a large value is corrupted. */
  valueWhole: "values come back whole",
  /** Violated when one clerk's writes are reordered. */
  clerkOrder: "a client's writes to a key keep their order",
  /** Violated when a read misses an earlier write of its clerk to that key, or sees a later one. */
  readOrder: "a client's reads keep their place among its writes",
  /** Violated when a timeout is mistimed, a read reports `maybeApplied`, or a transfer falsely succeeds. */
  errorFate: "errors tell the truth",
  /** Violated when SESSION_EXPIRED occurs below the session limit. */
  sessionRoom: "no session expires while there is room",
  /** Violated when a call still waits after at least 10 s. */
  liveness: "operations finish once a majority is healed",
  /** Violated when no reply comes within 4 s (except in `heavy`). */
  firstAnswer: "the first answer comes soon after healing",
  /** Violated when committed entries remain unapplied. */
  convergence: "healed servers catch up",
  /** Violated when a server leaks waiters, calls, snapshots, log, watchers or leases, or exceeds its store limit. */
  nothingLeft: "nothing is left over",
  /** Violated when the simulation deadlocks. */
  hang: "the world does not stand still",
  /** Violated when the event rate exceeds that of any healthy run. */
  storm: "no message storm",
  /** Violated when an internal error reaches a caller. */
  error: "no error escapes",
  /** Violated when an assertion fails. */
  invariant: "invariants inside the product hold",

  // For scenarios whose clients coordinate.
  /** Violated when a result differs from the reference model's. */
  storeTruth: "the store does what its commands say",
  /** Violated when a revision is repeated, skipped or split. */
  watchWhole: "a watch tells each change once, in order",
  /** Violated when a revision is compacted although the history has capacity. */
  watchOldest: "no revision is forgotten without need",
  /** Violated when a fencing token is reused, or belongs to no waiter. */
  lockTokens: "no token comes twice",
  /** Violated when a waiter jumps the queue. */
  lockTurn: "locks go round in turn",
  /** Violated when an awake holder is replaced before its signal aborts, with sound clocks. */
  lockHolders: "a holder hears that its lock is lost",
  /** Violated when a lease expires early; a TTL that counts downtime may run from its call. */
  leaseTime: "keys live as long as their leases",
  /** Violated when a transaction overwrites unread changes, passes a bound, repeats, or misreports its outcome. */
  transactions: "transactions are serializable",
  /** Violated when its pages are inconsistent, or a server reads an earlier revision wrongly at the end of the run. */
  lists: "a list shows one revision",

  // For the scale loads.
  /** Violated when a key that was written under right clocks has too little time left, or 700 ms too much. */
  ttlDeadline: "a key keeps its deadline through wrong clocks and suspends",
  /**
   * Violated when the first read after an outage shows too little time left, or with right wall clocks 700 ms too much.
   */
  ttlDowntime: "a TTL counts the time for which the cluster was down, and no more",
  /** Violated when after healing, at cluster version 2, a key outlives twice its TTL plus a second of leader time. */
  ttlEnds: "a TTL runs out in time, although leaders change",
  /** Violated when an expiry is duplicated or oversized, or a deadline takes over two partial batches. */
  expiryEntries: "expiries are batched, and proposed once",
  /** Violated when a period repeats under the same token, or after a later period. */
  jobOnce: "no period of a job runs twice",
  /** Violated when more periods run from the future, or from over a minute before the start, than have elapsed. */
  jobBurst: "a wrong clock causes no burst of runs",

  // For the etcd load.
  /** Violated when a reply differs from the reference model's result for that command. */
  etcdWrites: "an etcd write returns its own result",
  /**
   * Violated when it differs from the model, misses an earlier write (if serializable, one through its server), or
   * fails without cause.
   */
  etcdReads: "an etcd read shows one revision, and no stale one",
  /**
   * Violated when an event or its `prev_kv` is wrong, missing or repeated, progress runs ahead, or a kept revision is
   * called compacted.
   */
  etcdWatches: "an etcd watch misses and repeats nothing",

  // For sharded stores.
  /**
   * Violated when two groups serve it, no running one has its newest epoch, or a replica differs after an entry or a
   * restore.
   */
  shardOwner: "a shard is served by at most one group, and is whole in at least one",
  /**
   * Violated when a target serves before its move is published, an owner resumes before it is cancelled, or the record
   * changes its outcome.
   */
  shardDecision: "a live move has one outcome, and no group acts on it before the map has it",
  /**
   * Violated when an installed shard differs from its model, or a write is applied twice, out of order or not as
   * reported.
   */
  shardWrites: "a move loses, repeats and reorders no write",
  /** Violated when a new owner has other numbers than the model, or a token comes twice. */
  shardRevisions: "no revision, version or token of a shard goes back",
  /** Violated when a revision is repeated, skipped, or compacted without need. */
  shardWatch: "a watch sees each change once through a move",
  /** Violated when a lease is lost in a move, or a renewed one does not get its whole TTL from the new owner. */
  shardLease: "no lease of a shard ends early",
  /** Violated when a write takes the keys of all its shards past the limit. */
  shardLimits: "limits bound a whole group",

  // For fleets.
  /**
   * Violated when in a fleet, a store or its trial lacks a write that no restore or lost shard excuses, or has one
   * twice.
   */
  rightCluster: "every acknowledged write is in its client's cluster",
  /** Violated when in a fleet, one exits for another reason than those, or than a failed disk. */
  noExit: "no node exits unless it was removed or lost data",
  /** Violated when it does not notice, goes on leading or storing entries, or does not resume when they return. */
  goneFilesNoticed: "a node without its files takes no part",
  /** Violated when after they are killed, a group has no leader, or a new client is not served. */
  spareVoters: "as many voters may fail as the cluster says",
  /** Violated when one group has promoted it while another has sent it nothing. */
  votesWithData: "a new node votes only once it has every group",
  /** Violated when an operator's command still runs 45 s after the last fault. */
  commandsFinish: "every accepted command finishes",
  /**
   * Violated when it fails although no fault was active and no node has stopped for 8 s, or with an unexpected code.
   */
  commandsWork: "a command fails only for a reason",
  /**
   * Violated when the advice names no way out, another directory, or a node that a cluster needs. It is also followed.
   */
  adviceIsSafe: "following an error's advice loses no data",
  /** Violated when one has other users, accepts a revoked secret, or grants other rights. */
  usersAgree: "every cluster of a store has the store's users",
  /**
   * Violated when the only voter with the right value is rebuilt, or a wrong value moves while a reachable voter has
   * the right one.
   */
  lastCopyKept: "no rebuild or move destroys the last right copy",
  /** Violated when `follow` keeps a wrong value after its source was rebuilt. */
  wrongValueRecalled: "a watcher drops the value of a wrong replica",
  /** Violated when a node still uses a damaged file, replicas still differ, or a member is not back. */
  damageRepaired: "damage to a minority is repaired without an operator",
  /** Violated when after `sizedDisks`, writes stay refused, or a node stays short of space. */
  staysWritable: "repairs and moves leave the store able to write",
  /**
   * Violated when in a fleet, a call hangs, a refused write is applied, or writes do not resume while the disks keep
   * their size.
   */
  spaceReturns: "a full disk serves reads and deletes, and frees itself",
  /** Violated when a comparison or the checksum of a snapshot raises a false alarm. */
  replicasAgree: "replicas differ only if a step has made them",
  /** Violated when in a fleet, it still serves a shard long after it could reach the map. */
  abandonedIsSilent: "an abandoned group that returns serves nothing",
  /** Violated when under one leader of a slow plan, a get waits for a sync, or a put for more than a few. */
  callsBounded: "a call takes a few syncs and round trips",

  // For scenarios without faults.
  /** Violated when the leader changes without a fault. */
  elections: "no election without need",
  /** Violated when one exceeds 0.7 s in `calm`, or 1 s with `maxPendingBytes`. */
  slowest: "no operation takes long",
  /** Violated when one takes over 11 per server in `calm`, excluding heartbeats. */
  messages: "few messages for each operation",
  /** Violated when replication amplification reaches 3 in `busy`, excluding snapshots. */
  sentTwice: "few bytes are sent for each byte written",
  /** Violated when throughput in `busy` is below half the bottleneck's. */
  throughput: "overload leaves half of the throughput",
  /** Violated when one ends over 2 s behind in `lagging`. */
  lag: "a follower catches up under load",

  // White box, for Raft: figure 3 of the paper, and what it rests on.
  /** Violated when two servers lead one term. */
  electionSafety: "Election Safety",
  /** Violated when a server leads without such votes. */
  electorate: "a leader has durable votes of a majority",
  /** Violated when a server votes for two candidates. */
  oneVote: "one vote a term",
  /** Violated when a leader lacks or overwrites a committed entry. */
  leaderCompleteness: "Leader Completeness",
  /** Violated when a leader shortens its log. */
  leaderAppendOnly: "Leader Append-Only",
  /** Violated when one index and term have two entries or histories. */
  logMatching: "Log Matching",
  /** Violated when servers commit or apply different entries at an index. */
  stateMachineSafety: "State Machine Safety",
  /** Violated when an entry commits on too few disks, or is truncated later. */
  committedDurable: "what is committed is durable on a majority",
  /** Violated when a leader commits an earlier term's entry by counting (Figure 8). */
  currentTermCommit: "only entries of the current term commit by counting",
  /** Violated when a follower is ahead of all leaders. */
  leadersCommit: "what a follower commits, a leader has committed",
  /** Violated when it covers unsynced entries. */
  matchDurable: "matchIndex counts only what is durable",
  /** Violated when a term falls, even across a restart. */
  termsGrow: "terms only grow",

  // White box, for Paxos: "Paxos Made Simple", and what its acceptors must keep.
  /** Violated when two majorities choose different values. */
  oneValue: "at most one value is chosen for an instance",
  /** Violated when its votes or proposal differ. */
  oneProposal: "one ballot, one value for an instance",
  /** Violated when a server uses another's ballot, or reuses its own after a restart. */
  ballotOwner: "a ballot belongs to one proposer, once",
  /** Violated when a promise falls, even across a restart. */
  promisesGrow: "promises only grow",
  /** Violated when an acceptor votes lower, for a value not known to be chosen. */
  promiseKept: "no vote below a promise",
  /** Violated when a lower ballot replaces it, or it vanishes. */
  votesStay: "a vote stays until another, or a snapshot, takes its place",
  /** Violated when a server leads without them. */
  promisedQuorum: "a leader has durable promises of a majority",
  /** Violated when it omits a durable vote, or reports an older one. */
  votesTold: "a promise tells of all votes",
  /** Violated when a higher ballot has another value, or none. */
  chosenProposed: "a chosen value is proposed again, and no other",
  /** Violated when a server commits, teaches or recovers an unchosen value. */
  committedChosen: "what is committed is chosen",
  /** Violated when a leader proposes members early, or a value past that stop sign. */
  stopSign: "members are proposed when all before them is chosen, and nothing behind them",
  /** Violated when a leader keeps its ballot after new members are chosen, or skips chosen ones. */
  ballotMembers: "a ballot serves one list of members",

  // For changes of the members.
  /** Violated when a member lacks the last target at least 10 s after healing. */
  membersReached: "the members reach their target",
  /** Violated when neighboring lists differ by two voters. */
  oneVoterChange: "one voter changes at a time",
  /** Violated when a leader proposes one earlier. */
  changeInTurn: "a change waits for the last one, and for a commit in its term",
  /** Violated when a leader does either. */
  votersStay: "no leader removes itself, or demotes a voter",
  /** Violated when a server votes without having caught up as a learner. */
  learnerFirst: "a new voter was a learner",
  /** Violated when a leader acts on an old target. */
  generationGrows: "the generation of the members only grows",
  /** Violated when a server's own log does not name its incarnation as a voter. */
  votersCampaign: "only voters campaign",
  /** Violated when truncation, a snapshot or a restart leaves it other members. */
  membersKnown: "a server uses the members in its log",
  /** Violated when a read without a lease counts learners, or earlier replies. */
  readQuorum: "a majority of the voters confirms a read",

  // White box, for both.
  /** Violated when a vote, term or acknowledgement precedes its sync. */
  saidDurable: "nothing is said before it is durable",
  /** Violated when it falls within one boot. */
  commitGrows: "the commit index only grows",
  /** Violated when one is repeated or skipped. */
  appliedGrows: "applied entries follow one another",
  /** Violated when results, snapshots or state hashes differ; with shards, apart from the watch history. */
  stateEqual: "equal index, equal state",
  /** Violated when a server installs one that no server took. */
  snapshotWhole: "snapshots arrive whole",
  /** Violated when recovery loses or invents data. */
  recovery: "what was durable comes back",
  /** Violated when the cluster version passes a pinned server, or a write precedes it. */
  clusterVersion: "no entry is newer than a server supports",
  /** Violated when a leader mistakes a late reply for data loss. */
  falseAlarm: "no server is accused of having lost data",
  /** Violated when a later write is acknowledged first. */
  diskOrder: "writes become durable in order",
} as const;

export type Invariant = keyof typeof INVARIANTS;
