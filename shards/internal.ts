// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { Abandoner, type SavedShards } from "./abandon/abandoner.js";
export { checkApplied, checkNeedsNoBackup, Intents, type Intent, type RefillFlags } from "./abandon/intent.js";
export { AbandonKeeper, type KeeperOptions } from "./abandon/keeper.js";
export {
  isHalfAbandoned,
  placementsAt,
  planAbandon,
  type AbandonPlan,
  type Fate,
  type Reports,
} from "./abandon/plan.js";
export { makeMapClerk, makeRouter } from "./client/clerk.js";
export { checkGroup, DEFAULT_SHARDS, groupName, MAX_SHARDS } from "./config.js";
export { lostGroupAdvice } from "./errors.js";
export { groupsOf, PLACEMENTS, stateOf, targetOf } from "./map.js";
export { createMap } from "./mover/groups.js";
export { LEAVE_GRACE_MS } from "./options.js";
export { isShardCall, MAP_SHARD, Outcome, ShardKind, type ShardCommand, type ShardQuery } from "./protocol.js";
export { describeMapWrite, describeStep, mapWriteOf } from "./server/describe.js";
export { GroupStore } from "./server/group-store.js";
export { highestNumberIn, outlineOf, SavedStore, type NewStore, type SavedGroup } from "./server/rebase.js";
export { NodeShardServer } from "./server/server.js";
export { sizesOf, type ShardSizes } from "./sizes.js";
export type { Slot } from "./server/slot.js";
export { AdminCommandAt, ExportPartAt, resumedEpoch } from "./protocol.js";
export { EnrollAt, ExportQueryAt, InstallAt, RoutedAt, ShardMemberAt } from "./protocol.js";
export { RepairKind, type RepairCommand } from "./protocol.js";
export type { Placement } from "./map.js";
