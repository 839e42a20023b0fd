// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { extendChecksum } from "../storage/index.js";
export { BatcherPool, type ChangingServers } from "./client/batcher-pool.js";
export { WAITING_MS } from "./client/batcher.js";
export { type Call, type CallOwner, type CallQueue, type CallRouter, type Claim, type Span } from "./client/call.js";
export { endEarly, fail, settle, type Reads } from "./client/call.js";
export type { InternalCallOptions } from "./client/call-options.js";
export { DISPOSE_TIMEOUT_MS, invalidOptions } from "./client/client.js";
/** @internal */
export type { Ending } from "./client/call.js";
export type { OrderControl, QueryForwarder } from "./client/key-order.js";
export { SequenceQueue, type Sequenced } from "./client/sequence-queue.js";
export { needsUniqueIndexes, restoreInto, snapshotOf } from "./deprecated-machine.js";
export { batchesIn, clusterTag, randomToken } from "./entries.js";
export { NEVER_OPENED, NO_SESSION } from "./entries.js";
export { Method, type Denial } from "./messages.js";
export { copyResult, decodeResult, firstResults } from "./results.js";
export type { CopyStore, StateCopy } from "./server/rebuild.js";
export { checkMaxRaftState, DEFAULT_MAX_PENDING_BYTES, Rsm } from "./server/rsm.js";
export { ASK_AGAIN, type Host, type Permit } from "./server/host.js";
export { DEFAULT_MAX_SESSIONS, REPLICA_OPTIONS } from "./server/options.js";
export { HANDLERS } from "./server/server.js";
export type { SharedStep, Step, Write } from "./server/steps.js";
export { Sessions, UPGRADE_ADVICE } from "./server/sessions.js";
export { SnapshotChunks, joinChunks, splitChunks } from "./snapshot-chunks.js";
export { splitSessions } from "./snapshot-sessions.js";
export { NO_LIMITS, stepsOfEntry } from "./state-machine.js";
/** @internal */
export type { LimitBasis, MemoryReport } from "./state-machine.js";
export { SINCE, supports } from "./features.js";
export { FIRST_RULES } from "./versions.js";
export { CLUSTER_VERSION, RESTING_CLUSTER_VERSION, versionTooLow, type ClusterView } from "./versions.js";
export { NotLeaderReplyAt, OkReplyAt } from "./messages.js";
export {
  BatchAt,
  BundleEntryAt,
  EndEntryAt,
  OpenEntryAt,
  PlainEntryAt,
  RequestArgsAt,
  RulesEntryAt,
  SettingsEntryAt,
  TaggedRulesEntryAt,
} from "./entries.js";
export { otherEnds } from "./server/member-ends.js";
export { WallClocks } from "./server/wall-clocks.js";
export type { ReadableState } from "./server/state-access.js";
export type { Frozen } from "./server/state-access.js";
