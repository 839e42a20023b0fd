// The symbols that name the undocumented members that kvraft uses on a user's object or subclass:
// `machine[Internal.stepsOf]`. A string could collide with one of the user's own names. No entry point exports these
// symbols. They are in the global registry only because a process may load this module twice, for example if an
// application's bundler includes the package twice.

// State machines
export const stepsOf = Symbol.for("kvraft.key.stepsOf");
export const applyInSteps = Symbol.for("kvraft.key.applyInSteps");
export const prepareRules = Symbol.for("kvraft.key.prepareRules");
export const onClusterVersion = Symbol.for("kvraft.key.onClusterVersion");
export const wrapped = Symbol.for("kvraft.key.wrapped");
export const streamsRestore = Symbol.for("kvraft.key.streamsRestore");
export const isQuick = Symbol.for("kvraft.key.isQuick");
export const beginRestore = Symbol.for("kvraft.key.beginRestore");
export const adopt = Symbol.for("kvraft.key.adopt");
export const minQueryRules = Symbol.for("kvraft.key.minQueryRules");

// The limits of a state
export const basis = Symbol.for("kvraft.key.basis");

// Runtimes and clocks
export const fake = Symbol.for("kvraft.key.fake");
export const afterMicrotasks = Symbol.for("kvraft.key.afterMicrotasks");
export const runningJobs = Symbol.for("kvraft.key.runningJobs");
export const guardHeap = Symbol.for("kvraft.key.guardHeap");
export const collectGarbage = Symbol.for("kvraft.key.collectGarbage");
export const applySlice = Symbol.for("kvraft.key.applySlice");

// The reporters of waiting operations
export const waitedMs = Symbol.for("kvraft.key.waitedMs");
export const refusals = Symbol.for("kvraft.key.refusals");

// Disks
export const probe = Symbol.for("kvraft.key.probe");
export const closedEnd = Symbol.for("kvraft.key.closedEnd");

// Sockets
export const resolver = Symbol.for("kvraft.key.resolver");

// Persisters and engines
export const paging = Symbol.for("kvraft.key.paging");
export const withholdSnapshots = Symbol.for("kvraft.key.withholdSnapshots");
export const suspend = Symbol.for("kvraft.key.suspend");
export const suspectLeader = Symbol.for("kvraft.key.suspectLeader");
export const electionReason = Symbol.for("kvraft.key.electionReason");
export const confirmLeadership = Symbol.for("kvraft.key.confirmLeadership");

// The users of a port, guards, and the endpoints of a shard group
export const wasCurrent = Symbol.for("kvraft.key.wasCurrent");
export const retiredKeys = Symbol.for("kvraft.key.retiredKeys");
export const writers = Symbol.for("kvraft.key.writers");
export const onRestored = Symbol.for("kvraft.key.onRestored");
export const onDisconnected = Symbol.for("kvraft.key.onDisconnected");

// Transactions. Copies of different releases call these on each other's objects, so they never change.
export const bufferIncrement = Symbol.for("kvraft.key.bufferIncrement");
export const bufferRangeDelete = Symbol.for("kvraft.key.bufferRangeDelete");

// Exported classes
export const access = Symbol.for("kvraft.key.access");
export const processRef = Symbol.for("kvraft.key.processRef");
export const recordRenewals = Symbol.for("kvraft.key.recordRenewals");
export const gate = Symbol.for("kvraft.key.gate");
export const onApplied = Symbol.for("kvraft.key.onApplied");
export const isRebuilding = Symbol.for("kvraft.key.isRebuilding");
export const otherLeader = Symbol.for("kvraft.key.otherLeader");
export const sessionOf = Symbol.for("kvraft.key.sessionOf");
export const onCompare = Symbol.for("kvraft.key.onCompare");
export const hooks = Symbol.for("kvraft.key.hooks");
export const runMover = Symbol.for("kvraft.key.runMover");
export const cutRecorder = Symbol.for("kvraft.key.cutRecorder");
export const onHealed = Symbol.for("kvraft.key.onHealed");
export const uncountedBytes = Symbol.for("kvraft.key.uncountedBytes");
export const readLocally = Symbol.for("kvraft.key.readLocally");
export const keepsOrder = Symbol.for("kvraft.key.keepsOrder");
export const commuting = Symbol.for("kvraft.key.commuting");
export const forwardReads = Symbol.for("kvraft.key.forwardReads");
export const restingVersion = Symbol.for("kvraft.key.restingVersion");
export const versionReachedWith = Symbol.for("kvraft.key.versionReachedWith");
export const hasUnpolledMembers = Symbol.for("kvraft.key.hasUnpolledMembers");
export const isDraining = Symbol.for("kvraft.key.isDraining");
export const defaultTimeoutMs = Symbol.for("kvraft.key.defaultTimeoutMs");
export const retireSessions = Symbol.for("kvraft.key.retireSessions");
export const isClosing = Symbol.for("kvraft.key.isClosing");
export const lastReplies = Symbol.for("kvraft.key.lastReplies");
export const reach = Symbol.for("kvraft.key.reach");
export const config = Symbol.for("kvraft.key.config");
export const describeStall = Symbol.for("kvraft.key.describeStall");
export const isTakingSnapshot = Symbol.for("kvraft.key.isTakingSnapshot");
export const owesSnapshot = Symbol.for("kvraft.key.owesSnapshot");
export const compactInstead = Symbol.for("kvraft.key.compactInstead");
export const hurrySnapshots = Symbol.for("kvraft.key.hurrySnapshots");
export const progress = Symbol.for("kvraft.key.progress");
export const loading = Symbol.for("kvraft.key.loading");
export const submitOwn = Symbol.for("kvraft.key.submitOwn");
export const moveAway = Symbol.for("kvraft.key.moveAway");
export const usedBytes = Symbol.for("kvraft.key.usedBytes");
export const callEnds = Symbol.for("kvraft.key.callEnds");
export const output = Symbol.for("kvraft.key.output");
export const programEvent = Symbol.for("kvraft.key.programEvent");
export const request = Symbol.for("kvraft.key.request");
export const tcpMessage = Symbol.for("kvraft.key.tcpMessage");
export const callYields = Symbol.for("kvraft.key.callYields");
export const router = Symbol.for("kvraft.key.router");
export const isBatching = Symbol.for("kvraft.key.isBatching");
export const isBuffered = Symbol.for("kvraft.key.isBuffered");
export const isOwnSnapshot = Symbol.for("kvraft.key.isOwnSnapshot");
export const lendsChunks = Symbol.for("kvraft.key.lendsChunks");
export const prefetch = Symbol.for("kvraft.key.prefetch");
export const pauseIfLong = Symbol.for("kvraft.key.pauseIfLong");
export const prepareToClose = Symbol.for("kvraft.key.prepareToClose");
export const files = Symbol.for("kvraft.key.files");
export const unpagedKeys = Symbol.for("kvraft.key.unpagedKeys");
export const newCommands = Symbol.for("kvraft.key.newCommands");
export const lostResults = Symbol.for("kvraft.key.lostResults");
export const hasUnread = Symbol.for("kvraft.key.hasUnread");
export const refuseSimulated = Symbol.for("kvraft.key.refuseSimulated");
export const exit = Symbol.for("kvraft.key.exit");
export const preferredLeaders = Symbol.for("kvraft.key.preferredLeaders");
