// The guarantees that the lab tester checks. A `LabError` names one by its key, and the failure's report prints the
// text.

/** Each guarantee, with its source in the Raft paper or the labs. */
export const GUARANTEES = {
  elects: "A majority of servers that reach each other elects a leader, within 5 seconds (§5.2).",
  oneLeader: "Election Safety: a term has at most one leader (Figure 3, §5.2).",
  oneVote: "A server votes for at most one candidate in a term, also across a restart (Figure 2: votedFor).",
  termsGrow: "A server's term never decreases, also across a restart (Figure 2: currentTerm).",
  staysLeader: "Without failures, heartbeats keep the followers from starting elections (§5.2).",
  needsMajority: "Only a server with the votes of a majority leads (§5.2).",
  sharesTerm: "Servers that exchange messages come to the same term (§5.1).",
  upToDate: "A server votes only for candidates whose log is at least as up-to-date as its own (§5.4.1).",
  keepsCommitted: "Leader Completeness: every later leader has each committed entry in its log (Figure 3, §5.4).",
  sameLogs: "State Machine Safety: no two servers apply different commands at the same index (Figure 3).",
  inOrder: "A server applies each index once, in order, starting at 1 or after its snapshot (Figure 2: lastApplied).",
  agrees: "A majority of servers that reach each other commits what their leader is given (§5.3).",
  byMajority: "An entry is committed only once a majority of servers has stored it (§5.3).",
  ownTerm: "A leader commits by counting copies only for entries of its own term (§5.4.2, Figure 8).",
  persists: "A server stores its term, its vote and its log before it answers, and restarts with them (Figure 2).",
  indices: "start() returns the index after the last entry of the leader's log; the first is 1.",
  thrifty: "Agreement takes few messages: an append to each follower, not one for each try or entry (labs, 2B).",
  trims: "A snapshot replaces the log up to its index, in memory and in what is persisted (§7).",
  exactlyOnce: "Each write takes effect exactly once, however often a clerk sends it (§8).",
  linearizable: "A read returns what the latest completed write left, whichever server answers (§8).",
  answers: "The store answers while a majority of its servers reach each other, and only then (§8).",
  resends: "A clerk resends a request until a server has answered it, and the leader answers each one (§8).",
  versions: "A put takes effect only at the key's current version, and raises that version by one (lab kvsrv).",
  maybe:
    "A put returns ErrMaybe only if it was resent and then refused, and ErrVersion only if it had no effect (lab kvsrv).",
  noSessions:
    "The versioned store keeps nothing for each client: the version alone makes a put apply at most once (lab kvsrv).",
  excludes: "Mutual exclusion: at most one client holds a lock at a time (lab lock).",
  handsOver: "A free lock goes to a waiting client, also when puts return ErrMaybe (lab lock).",
  executes:
    "Every server executes each committed operation once and in log order, or restores a snapshot of them (lab rsm).",
  submits:
    "submit() returns the result of its own entry, or ErrWrongLeader after a new term, another entry or kill() (lab rsm).",
  oneOwner: "At most one group serves a shard at a time, and only its owner (labs 4B and 5A).",
  keepsShards: "A shard moves with all its values and versions, before the new configuration is published (lab 5A).",
  deletesShards: "A group deletes a shard once the new owner has installed it (labs 4B and 5A).",
  servesOthers: "A shard is served while other shards move, and while other groups are down (labs 4B and 5A).",
  recovers: "A change finishes once its groups are running, under a new controller if necessary (lab 5B).",
  oneConfig: "Each number belongs to one configuration, and the current number never goes back (labs 4A and 5C).",
} as const;

export type Guarantee = keyof typeof GUARANTEES;
