// The invariants that the sweep checks, and when each is violated.
//
// "Healing" is the moment at which a run's faults end. A scenario, such as `calm`, is a variant of a run that aims at
// one kind of bug (plan/scenarios.ts). The reference model is a simple store that replays the committed log.

/**
 * The invariants that a run may violate. Code uses the keys. The texts are stable too: they are `rule` in a sweep's
 * JSON output.
 */
export const INVARIANTS = {
  // Black box: what clients see.
  /** Violated when no sequential order of the clients' calls explains their results. */
  linearizable: "linearizability",
  /** Violated when the linearizability checker exhausts its search budget, which counts as a failure. */
  undecided: "linearizability could not be decided",
  /** Violated when the text of one append appears twice in a value. */
  exactlyOnce: "each write happens once",
  /** Violated when a large value is corrupted. */
  valueWhole: "values come back whole",
  /** Violated when one clerk's writes are reordered. */
  clerkOrder: "a client's writes to a key keep their order",
  /** Violated when a read misses an earlier write of its clerk to that key, or sees a later one. */
  readOrder: "a client's reads keep their place among its writes",
  /**
   * Violated when a client is misinformed about the fate of its call. For example, the call times out at the wrong
   * time, a failed read reports `maybeApplied`, or a leadership transfer falsely reports success.
   */
  errorFate: "errors tell the truth",
  /** Violated when SESSION_EXPIRED occurs below the session limit. */
  sessionRoom: "no session expires while there is room",
  /** Violated when a call still waits at the plan's liveness bound, which is at least 10 s after healing. */
  liveness: "operations finish once a majority is healed",
  /**
   * Violated when no client gets a reply within the plan's bound, at least 4 s after healing. The scenario `heavy` has
   * no such bound.
   */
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

  // For clients that use locks, leases, watches and transactions.
  /** Violated when a result differs from the reference model's. */
  storeTruth: "the store does what its commands say",
  /** Violated when a watch repeats a revision, skips one, or delivers only a part of one. */
  watchWhole: "a watch tells each change once, in order",
  /** Violated when a watch finds its revision compacted, although the store's history had capacity for it. */
  needlessCompaction: "no revision is forgotten without need",
  /** Violated when a fencing token is reused, or belongs to no waiter. */
  lockTokens: "no token comes twice",
  /** Violated when a waiter jumps the queue. */
  lockTurn: "locks go round in turn",
  /**
   * Violated when a lock passes to a new holder before the old holder's `signal` has aborted. A pause of the old holder
   * excuses that, and so does a leader's fast clock.
   */
  lockHolders: "a holder hears that its lock is lost",
  /**
   * Violated when a lease expires before its TTL has passed. If the servers count downtime, the TTL begins with the
   * client's call.
   */
  leaseTime: "keys live as long as their leases",
  /**
   * Violated when a transaction overwrites a change that it has not read, takes a counter past its bounds, is applied
   * twice, or misreports its outcome.
   */
  transactions: "transactions are serializable",
  /**
   * Violated when the pages of a list are inconsistent, or a server reads an earlier revision wrongly at the end of the
   * run.
   */
  lists: "a list shows one revision",

  // For workloads with many TTLs, and for periodic jobs.
  /**
   * Violated when a key's deadline has moved earlier, or over 700 ms later. It applies to keys that were written while
   * the wall clocks were right.
   */
  ttlDeadline: "a key keeps its deadline through wrong clocks and suspends",
  /**
   * Violated when an outage of the whole cluster has moved a key's deadline earlier. If the wall clocks are right, the
   * deadline must not move over 700 ms later either.
   */
  ttlDowntime: "a TTL counts the time for which the cluster was down, and no more",
  /**
   * Violated when a key still exists after successive leaders have together served for twice its TTL plus a second. It
   * is checked after healing.
   */
  ttlEnds: "a TTL runs out in time, although leaders change",
  /**
   * A leader expires the leases that are due together in one log entry, a batch. Violated when a batch is too large, a
   * leader expires a lease twice, or it logs more than two small batches per distinct deadline.
   */
  expiryEntries: "expiries are batched, and proposed once",
  /**
   * Violated when a periodic job runs one period twice under the same fencing token, or repeats it after a later
   * period, unless it has reported in between that a wrong clock makes it repeat periods.
   */
  jobOnce: "no period of a job runs twice",
  /**
   * A wrong clock can make a job run periods that are far from the true time: over a minute in the future, or over a
   * minute before the simulation began. Violated when such runs come faster than the job's usual pace. A runner that
   * starts with a clock that is ahead takes the gap for downtime, so early runs do not count then.
   */
  jobBurst: "a wrong clock causes no burst of runs",

  // For clients of etcd's API.
  /** Violated when a reply differs from the reference model's result for that command. */
  etcdWrites: "an etcd write returns its own result",
  /**
   * Violated when a read differs from the reference model, fails without cause, or misses an earlier write. A
   * serializable read need only see the writes that went through the same server.
   */
  etcdReads: "an etcd read shows one revision, and no stale one",
  /**
   * Violated when an event or its `prev_kv` is wrong, missing or repeated, a progress notification overtakes an event,
   * or a revision that the store still has is reported as compacted.
   */
  etcdWatches: "an etcd watch misses and repeats nothing",

  // For sharded stores.
  /**
   * Violated when two groups serve one shard, no running group has the shard's newest data, or the replicas of a group
   * differ in their shards.
   */
  shardOwner: "a shard is served by at most one group, and is whole in at least one",
  /**
   * Violated when a group acts before the shard map has decided a move: the new owner serves before the move is
   * published, or the old owner resumes before it is cancelled. A decision must not change either.
   */
  shardDecision: "a live move has one outcome, and no group acts on it before the map has it",
  /**
   * Violated when a moved shard differs from its reference model, or a write is applied twice, out of order or not as
   * reported.
   */
  shardWrites: "a move loses, repeats and reorders no write",
  /**
   * Violated when a shard's new owner has other revisions or versions than the reference model, or a fencing token is
   * given out twice.
   */
  shardRevisions: "no revision, version or token of a shard goes back",
  /** Violated when a watch repeats or skips a revision, or finds it compacted without need. */
  shardWatch: "a watch sees each change once through a move",
  /** Violated when a lease is lost in a move, or a renewed one does not get its whole TTL from the new owner. */
  shardLease: "no lease of a shard ends early",
  /** Violated when a write takes the number of keys in all shards of a group past the group's limit. */
  shardLimits: "limits bound a whole group",

  // For fleets: runs in which a simulated operator manages several clusters.
  /**
   * Violated when a store lacks an acknowledged write, or has it twice. A restore or a lost shard may excuse a missing
   * write. Stores that are restored only to try a backup are checked too.
   */
  rightCluster: "every acknowledged write is in its client's cluster",
  /** Violated when a node exits although it was not removed, has lost no data, and its disk has not failed. */
  noExit: "no node exits unless it was removed or lost data",
  /**
   * Violated when a node does not notice that its directory was moved away, goes on leading or storing entries, or does
   * not resume when the directory returns.
   */
  goneFilesNoticed: "a node without its files takes no part",
  /**
   * A cluster reports how many voter failures it tolerates, and the operator kills that many. Violated when a group
   * then has no leader, or a new client is not served.
   */
  spareVoters: "as many voters may fail as the cluster says",
  /** Violated when one of a new node's consensus groups has made it a voter, while another has sent it nothing. */
  votesWithData: "a new node votes only once it has every group",
  /** Violated when an operator's command still runs 45 s after the last fault. */
  commandsFinish: "every accepted command finishes",
  /**
   * Violated when an operator's command fails without a cause in the run. A fault or a stopped node excuses transient
   * errors for 8 s.
   */
  commandsWork: "a command fails only for a reason",
  /**
   * Violated when an error's advice offers no way to recover, names the wrong directory, or would wipe a node that a
   * cluster needs. The operator follows each piece of advice, so the other invariants check its effects.
   */
  adviceIsSafe: "following an error's advice loses no data",
  /** Violated when a cluster has other users than its store, accepts a revoked secret, or grants other rights. */
  usersAgree: "every cluster of a store has the store's users",
  /**
   * Violated when the replicas have diverged, and the only voter with the right value is rebuilt, or a shard moves with
   * the wrong value while a reachable voter has the right one.
   */
  lastCopyKept: "no rebuild or move destroys the last right copy",
  /** Violated when a client's `follow` keeps a wrong value after the replica that served it was rebuilt. */
  wrongValueRecalled: "a watcher drops the value of a wrong replica",
  /**
   * Violated when after the time for a repair, a node still uses a damaged file, replicas still differ, or a member is
   * not back.
   */
  damageRepaired: "damage to a minority is repaired without an operator",
  /**
   * Violated when the disks have exactly the size that the manual asks for, and yet writes stay refused, or a node
   * stays short of space.
   */
  staysWritable: "repairs and moves leave the store able to write",
  /**
   * Violated when a call hangs while disks are full, a refused write is applied, or only larger disks would let writes
   * resume.
   */
  spaceReturns: "a full disk serves reads and deletes, and frees itself",
  /**
   * Violated when a node reports a wrong checksum of a snapshot, or reports diverged replicas although the run has not
   * corrupted any on purpose.
   */
  replicasAgree: "replicas differ only if a step has made them",
  /** Violated when an abandoned group still serves a shard long after it could reach the shard map. */
  abandonedIsSilent: "an abandoned group that returns serves nothing",
  /**
   * Violated when a get waits for a disk sync, or a put for more than a few. It is checked on slow disks, while the
   * leader does not change.
   */
  callsBounded: "a call takes a few syncs and round trips",

  // For scenarios without faults.
  /** Violated when the leader changes without a fault. */
  elections: "no election without need",
  /**
   * Violated when an operation takes over 0.7 s in the scenario `calm`, or over 1 s if the plan sets `maxPendingBytes`.
   */
  slowest: "no operation takes long",
  /** Violated when the scenario `calm` needs more than 11 messages per operation and server, excluding heartbeats. */
  messages: "few messages for each operation",
  /** Violated when a follower is sent 3 bytes for each byte written in the scenario `busy`, excluding snapshots. */
  sendAmplification: "few bytes are sent for each byte written",
  /** Violated when the throughput in the scenario `busy` is below half the bandwidth of its links or disks. */
  throughput: "overload leaves half of the throughput",
  /** Violated when a follower is over 2 s behind at the end of the scenario `lagging`. */
  lag: "a follower catches up under load",

  // White box, for Raft: figure 3 of the paper, and what it rests on.
  /** Violated when two servers lead one term. */
  electionSafety: "Election Safety",
  /** Violated when a server leads without durable votes from a majority of the voters. */
  electorate: "a leader has durable votes of a majority",
  /** Violated when a server votes for two candidates in one term. */
  oneVote: "one vote a term",
  /** Violated when a leader lacks or overwrites a committed entry. */
  leaderCompleteness: "Leader Completeness",
  /** Violated when a leader shortens its log. */
  leaderAppendOnly: "Leader Append-Only",
  /**
   * Violated when two entries have the same index and term, but differ in their content or in the entries before them.
   */
  logMatching: "Log Matching",
  /** Violated when servers commit or apply different entries at an index. */
  stateMachineSafety: "State Machine Safety",
  /** Violated when an entry commits on too few disks, or is truncated later. */
  committedDurable: "what is committed is durable on a majority",
  /** Violated when a leader commits an earlier term's entry by counting (Figure 8). */
  currentTermCommit: "only entries of the current term commit by counting",
  /** Violated when a follower's commit index is ahead of that of every leader. */
  leadersCommit: "what a follower commits, a leader has committed",
  /** Violated when a leader's `matchIndex` covers entries that the follower has not synced. */
  matchDurable: "matchIndex counts only what is durable",
  /** Violated when a term falls, even across a restart. */
  termsGrow: "terms only grow",

  // White box, for Paxos: "Paxos Made Simple", and what its acceptors must keep.
  /** Violated when two majorities choose different values for one instance. */
  oneValue: "at most one value is chosen for an instance",
  /** Violated when two proposals or votes have the same ballot and instance, but different values. */
  oneProposal: "one ballot, one value for an instance",
  /** Violated when a server uses another server's ballot, or reuses its own after a restart. */
  ballotOwner: "a ballot belongs to one proposer, once",
  /** Violated when a promise falls, even across a restart. */
  promisesGrow: "promises only grow",
  /** Violated when an acceptor votes in a ballot below its promise, for a value that is not known to be chosen. */
  promiseKept: "no vote below a promise",
  /** Violated when an acceptor's vote vanishes, or is replaced by a vote of a lower ballot. */
  votesStay: "a vote stays until another, or a snapshot, takes its place",
  /** Violated when a server leads without durable promises from a majority of the voters. */
  promisedQuorum: "a leader has durable promises of a majority",
  /** Violated when a promise omits a durable vote of its acceptor, or reports an older vote in its place. */
  votesTold: "a promise tells of all votes",
  /** Violated when a value is chosen, and a higher ballot has another value for that instance, or none. */
  chosenProposed: "a chosen value is proposed again, and no other",
  /** Violated when a server commits, passes on or recovers a value that is not chosen. */
  committedChosen: "what is committed is chosen",
  /**
   * A change of the members is a "stop sign": the last proposal of its ballot. Violated when a leader proposes anything
   * after one in the same ballot, or proposes one before all earlier instances are chosen.
   */
  stopSign: "members are proposed when all before them is chosen, and nothing behind them",
  /** Violated when a leader keeps its ballot after new members are chosen, or skips a chosen change of the members. */
  ballotMembers: "a ballot serves one list of members",

  // For changes of the members.
  /** Violated when the members still differ from the operator's last request at least 10 s after healing. */
  membersReached: "the members reach their target",
  /** Violated when two consecutive member lists differ by more than one voter. */
  oneVoterChange: "one voter changes at a time",
  /**
   * Violated when a leader proposes a change before it has committed the previous change and an entry of its own term.
   */
  changeInTurn: "a change waits for the last one, and for a commit in its term",
  /** Violated when a leader removes itself, or turns a voter into a learner. */
  votersStay: "no leader removes itself, or demotes a voter",
  /** Violated when a change of the members adds a voter that was not a learner before. */
  learnerFirst: "a new voter was a learner",
  /** Violated when a leader acts on an older request of the operator than the one that the members already follow. */
  generationGrows: "the generation of the members only grows",
  /** Violated when a server campaigns although its own log does not name it, on its present disk, as a voter. */
  votersCampaign: "only voters campaign",
  /** Violated when a server uses other members than its log names, as after a truncation, a snapshot or a restart. */
  membersKnown: "a server uses the members in its log",
  /** Violated when a leader without a lease confirms a read by counting learners, or replies from before the read. */
  readQuorum: "a majority of the voters confirms a read",

  // White box, for both engines.
  /** Violated when a server sends a vote, a term or an acknowledgement before it has synced it. */
  saidDurable: "nothing is said before it is durable",
  /** Violated when a server's commit index falls without a restart. */
  commitGrows: "the commit index only grows",
  /** Violated when a server applies an entry twice, or skips one. */
  appliedGrows: "applied entries follow one another",
  /**
   * Violated when servers have different results, snapshots or state hashes at one index. The watch histories of shards
   * may differ.
   */
  stateEqual: "equal index, equal state",
  /** Violated when a server installs a snapshot that no server took. */
  snapshotWhole: "snapshots arrive whole",
  /** Violated when recovery loses or invents data. */
  recovery: "what was durable comes back",
  /**
   * Violated when the cluster version rises above what a server supports, or the log has a command below the lowest
   * cluster version that serves.
   */
  clusterVersion: "no entry is newer than a server supports",
  /** Violated when a leader mistakes a late reply for data loss. */
  falseAlarm: "no server is accused of having lost data",
  /** Violated when the storage reports a write as durable before an earlier one. */
  diskOrder: "writes become durable in order",
} as const;

export type Invariant = keyof typeof INVARIANTS;
