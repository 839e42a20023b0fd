// The symbols that name the undocumented members that kvraft uses on a user's object or subclass:
// `machine[Internal.stepsOf]`. A string could collide with one of the user's own names. No entry point exports these
// symbols. They are in the global registry only because a process may load this module twice, for example if an
// application's bundler includes the package twice.
//
// This file is only an index. Each member has its contract where its class or interface declares it.

// State machines
/** Returns the work of applying a long command as a generator, which the server may pause between its steps. */
export const stepsOf = Symbol.for("kvraft.key.stepsOf");
/** Like `apply`, but as a generator that the server may pause. */
export const applyInSteps = Symbol.for("kvraft.key.applyInSteps");
/** Does the slow part of an upgrade to a new state machine version. The API calls that version `rules`. */
export const prepareRules = Symbol.for("kvraft.key.prepareRules");
/** Tells the state machine the cluster version, after each version entry and each restore. */
export const onClusterVersion = Symbol.for("kvraft.key.onClusterVersion");
/** The user's object, if the state machine only wraps it. */
export const wrapped = Symbol.for("kvraft.key.wrapped");
/** Whether `restore` can take chunks that arrive asynchronously. */
export const streamsRestore = Symbol.for("kvraft.key.streamsRestore");
/** Whether `KvStore` can apply a command without pausing. */
export const isQuick = Symbol.for("kvraft.key.isQuick");
/** Returns the object into which `KvStore` reads a snapshot. */
export const beginRestore = Symbol.for("kvraft.key.beginRestore");
/** Replaces the state of a `KvStore` with a snapshot that has been read completely. */
export const adopt = Symbol.for("kvraft.key.adopt");
/** Returns the lowest state machine version that can answer a query. */
export const minQueryRules = Symbol.for("kvraft.key.minQueryRules");

// The size limits of a replicated state (`StateLimits`)
/** The facts from which the leader has derived the limits. */
export const basis = Symbol.for("kvraft.key.basis");

// Runtimes and clocks
/** The part of a clock that follows a test runner's fake timers. */
export const fake = Symbol.for("kvraft.key.fake");
/** A clock's own way to run a callback once no microtask is left. */
export const afterMicrotasks = Symbol.for("kvraft.key.afterMicrotasks");
/** Counts the periodic jobs (`Clerk.every`) that this process runs, by name. */
export const runningJobs = Symbol.for("kvraft.key.runningJobs");
/** Sets up the check that fails the loading of a state before V8 runs out of heap. */
export const guardHeap = Symbol.for("kvraft.key.guardHeap");
/** Starts an incremental garbage collection. */
export const collectGarbage = Symbol.for("kvraft.key.collectGarbage");
/** A simulation's override of how often and how long the apply loop pauses. */
export const applySlice = Symbol.for("kvraft.key.applySlice");

// The reports of a stuck simulation (`WaitReporter`)
/** How long the oldest call has waited. */
export const waitedMs = Symbol.for("kvraft.key.waitedMs");
/** The last calls that a simulated network could not serve. */
export const refusals = Symbol.for("kvraft.key.refusals");

// Disks
/** Lets a node check that its files are still there (`FileProbe` in disk.ts). */
export const probe = Symbol.for("kvraft.key.probe");
/** Where the log on disk ended at the last clean stop. */
export const closedEnd = Symbol.for("kvraft.key.closedEnd");

// Sockets
/** Resolves host names for simulated sockets. */
export const resolver = Symbol.for("kvraft.key.resolver");

// Storage and the consensus engines
/** Reads log entries back from disk, if storage does not keep them all in memory. */
export const paging = Symbol.for("kvraft.key.paging");
/** Stops sending snapshots to other servers, because the service has found its state to be wrong. */
export const withholdSnapshots = Symbol.for("kvraft.key.withholdSnapshots");
/** Keeps the server a follower that starts no election. */
export const suspend = Symbol.for("kvraft.key.suspend");
/** Hints that the leader's process has died, so that a follower starts its pre-vote early. */
export const suspectLeader = Symbol.for("kvraft.key.suspectLeader");
/** Why this server began its latest election. */
export const electionReason = Symbol.for("kvraft.key.electionReason");
/** Like `readBarrier`, but does not wait until the service has applied the read index. */
export const confirmLeadership = Symbol.for("kvraft.key.confirmLeadership");

// Authentication and permissions
/** Whether the server's list of users has been up to date at any time since the start. */
export const wasCurrent = Symbol.for("kvraft.key.wasCurrent");
/** The sealed signing keys of the nodes' earlier secrets. */
export const retiredKeys = Symbol.for("kvraft.key.retiredKeys");
/** The users that may write. */
export const writers = Symbol.for("kvraft.key.writers");

// A client's endpoints for one shard group (`GroupEnds`)
/** Registers a listener for the restore of the group from a backup. */
export const onRestored = Symbol.for("kvraft.key.onRestored");
/** Registers a listener for the loss of the last connection to the group. */
export const onDisconnected = Symbol.for("kvraft.key.onDisconnected");

// Transactions. Copies of different releases call these on each other's objects, so they never change.
/** Buffers an increment until the commit. */
export const bufferIncrement = Symbol.for("kvraft.key.bufferIncrement");
/** Buffers a range delete until the commit. */
export const bufferRangeDelete = Symbol.for("kvraft.key.bufferRangeDelete");

// Members of other classes and interfaces. Each comment begins with the owner.
/** `Rsm`: makes readers of the state wait until a paused entry, a restore or a rebuild has finished. */
export const access = Symbol.for("kvraft.key.access");
/** `Runtime`: counts the calls, watches and jobs that keep the process alive. */
export const processRef = Symbol.for("kvraft.key.processRef");
/** `KVServer`: sets where the server records the renewals of leases. */
export const recordRenewals = Symbol.for("kvraft.key.recordRenewals");
/** `Rsm`: holds back the writes of clients while the leader's log has reached its bound. */
export const gate = Symbol.for("kvraft.key.gate");
/** `Rsm`: called after the apply loop has applied entries or installed a snapshot. */
export const onApplied = Symbol.for("kvraft.key.onApplied");
/** `Rsm`: whether a state that has diverged is being replaced by a copy of another server's state. */
export const isRebuilding = Symbol.for("kvraft.key.isRebuilding");
/** `Rsm`: the server to which clients are redirected while the state is being rebuilt. */
export const otherLeader = Symbol.for("kvraft.key.otherLeader");
/** `Sessions`: returns a client's session by its id. */
export const sessionOf = Symbol.for("kvraft.key.sessionOf");
/** `Sessions`: called for an entry that asks the replicas to compare their states. */
export const onCompare = Symbol.for("kvraft.key.onCompare");
/** `KvStore`: the callbacks and settings that the server installs on its store. */
export const hooks = Symbol.for("kvraft.key.hooks");
/** `ShardController`: like its `run`, with the options that only a node uses. */
export const runMover = Symbol.for("kvraft.key.runMover");
/** A simulated `Cluster`: records each cut of network links as a fault. */
export const cutRecorder = Symbol.for("kvraft.key.cutRecorder");
/** A simulated `Link`: called when the link is no longer cut. */
export const onHealed = Symbol.for("kvraft.key.onHealed");
/** `KvStore`: the memory that long text values take beyond their counted size. */
export const uncountedBytes = Symbol.for("kvraft.key.uncountedBytes");
/** `ClientOptions`: answers a query from a replica in this process. */
export const readLocally = Symbol.for("kvraft.key.readLocally");
/** `ClientOptions`: keeps the order of calls on a key even if a query is resent as a long poll. */
export const keepsOrder = Symbol.for("kvraft.key.keepsOrder");
/** A call's `Span` of keys: the keys that the command only increments. */
export const commuting = Symbol.for("kvraft.key.commuting");
/** `ClientOptions`: creates the client's `QueryForwarder`. */
export const forwardReads = Symbol.for("kvraft.key.forwardReads");
/** `ClusterView`: the cluster version rises above this value only for a client that needs more. */
export const restingVersion = Symbol.for("kvraft.key.restingVersion");
/** `ClusterView`: the highest cluster version of the node's groups, provided that they include the given members. */
export const versionReachedWith = Symbol.for("kvraft.key.versionReachedWith");
/** `ClusterView`: whether another group has a member that was not asked for its version. */
export const hasUnpolledMembers = Symbol.for("kvraft.key.hasUnpolledMembers");
/** `ClientOptions`: whether the client still accepts calls after `close`. */
export const isDraining = Symbol.for("kvraft.key.isDraining");
/** `ClientOptions`: the timeout of a call that sets none. */
export const defaultTimeoutMs = Symbol.for("kvraft.key.defaultTimeoutMs");
/** `Client`: replaces each session, because the servers are known to have lost it. */
export const retireSessions = Symbol.for("kvraft.key.retireSessions");
/** `Client`: whether `close` has been called. */
export const isClosing = Symbol.for("kvraft.key.isClosing");
/** `Client`: what each server last said, for the message of a timeout. */
export const lastReplies = Symbol.for("kvraft.key.lastReplies");
/** The `Cluster` behind `KvClient.users`: waits for a connection to the cluster. */
export const reach = Symbol.for("kvraft.key.reach");
/** `KvNode`: its resolved configuration. */
export const config = Symbol.for("kvraft.key.config");
/** `Client`: says why the servers that hold a key do not answer. */
export const describeStall = Symbol.for("kvraft.key.describeStall");
/** `Rsm` and `ReplicatedService`: whether a snapshot is being taken. */
export const isTakingSnapshot = Symbol.for("kvraft.key.isTakingSnapshot");
/** `KvNode`: whether the snapshot that follows a long replay of the log is still to be written. */
export const owesSnapshot = Symbol.for("kvraft.key.owesSnapshot");
/** `CompactionOptions`: lets a node compact the log in its own way instead of by a plain snapshot. */
export const compactInstead = Symbol.for("kvraft.key.compactInstead");
/** `Rsm` and `ReplicatedService`: lifts the throttle on snapshots. */
export const hurrySnapshots = Symbol.for("kvraft.key.hurrySnapshots");
/** `Rsm`, `ReplicatedService` and `SnapshotChunks`: how far slow work, such as a restore, has come. */
export const progress = Symbol.for("kvraft.key.progress");
/** `KvNode`: how far an embedded store has loaded its data. */
export const loading = Symbol.for("kvraft.key.loading");
/** `Rsm`: like `submit`, without backpressure, for the server's own entries. */
export const submitOwn = Symbol.for("kvraft.key.submitOwn");
/** `SimDisk`: renames a directory tree. */
export const moveAway = Symbol.for("kvraft.key.moveAway");
/** `SimDisk`: the size of all files. */
export const usedBytes = Symbol.for("kvraft.key.usedBytes");
/** `RunRecorder`, which records a simulation: a call has ended. */
export const callEnds = Symbol.for("kvraft.key.callEnds");
/** `RunRecorder`: a program has written a line to stdout or stderr. */
export const output = Symbol.for("kvraft.key.output");
/** `RunRecorder`: a program starts, gets a signal or exits. */
export const programEvent = Symbol.for("kvraft.key.programEvent");
/** `RunRecorder`: an HTTP request starts. */
export const request = Symbol.for("kvraft.key.request");
/** `RunRecorder`: a program has written to a TCP connection. */
export const tcpMessage = Symbol.for("kvraft.key.tcpMessage");
/** `RunRecorder`: a watch has delivered an item. */
export const callYields = Symbol.for("kvraft.key.callYields");
/** `Client` and `BatcherPool`: relays the calls if the service has turned out to be sharded. */
export const router = Symbol.for("kvraft.key.router");
/** `ReplicatedService`: whether commands may share a log entry. */
export const isBatching = Symbol.for("kvraft.key.isBatching");
/** `SnapshotChunks`: whether all remaining chunks are in memory. */
export const isBuffered = Symbol.for("kvraft.key.isBuffered");
/** `SnapshotChunks`: whether the server is loading the snapshot from its own storage as it starts. */
export const isOwnSnapshot = Symbol.for("kvraft.key.isOwnSnapshot");
/** `SnapshotChunks`: whether it yields views of its own buffers instead of copies. */
export const lendsChunks = Symbol.for("kvraft.key.lendsChunks");
/** `SnapshotChunks`: reads the next chunk, or all of them, into memory. */
export const prefetch = Symbol.for("kvraft.key.prefetch");
/** `SnapshotChunks`: yields to the event loop if the restore has used up its time slice. */
export const pauseIfLong = Symbol.for("kvraft.key.pauseIfLong");
/** `KvNode`: leaves files that are small and quick to load. */
export const prepareToClose = Symbol.for("kvraft.key.prepareToClose");
/** `KvNode`: the object that manages its files. */
export const files = Symbol.for("kvraft.key.files");
/** `KvStore`: the number of keys in the last restored snapshot, if it had no pages and so was slow to load. */
export const unpagedKeys = Symbol.for("kvraft.key.unpagedKeys");
/** `Sessions` and `ReplicatedService`: the number of client commands since the last snapshot or backup. */
export const newCommands = Symbol.for("kvraft.key.newCommands");
/** `Sessions`: why results could not be encoded. */
export const lostResults = Symbol.for("kvraft.key.lostResults");
/** `WatchIterator`: whether its next item has already arrived. */
export const hasUnread = Symbol.for("kvraft.key.hasUnread");
/** `Runtime`: returns an error if simulated code is using the real runtime. */
export const refuseSimulated = Symbol.for("kvraft.key.refuseSimulated");
/** A simulated machine: called when its program calls `process.exit`. */
export const exit = Symbol.for("kvraft.key.exit");
/** `ReplicatedLog`: the servers that this server prefers as its successor. */
export const preferredLeaders = Symbol.for("kvraft.key.preferredLeaders");
