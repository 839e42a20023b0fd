// Decides how much of a key/value group's history a node keeps in memory and in its snapshots. The history is the list
// of recent changes, which serves watches and reads at an earlier revision.
//
// A node that is short of disk space, or has no etcd port, puts at most 16 MiB of history into its snapshots.

import type { NodeKVServer, Retention } from "../../../kvraft/internal.js";
import { type Clock } from "../../../runtime/index.js";
import type { Logger } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import { historyBudgetOf } from "../../config/state-limits.js";
import type { GroupOptions, GroupSpaceGate } from "./options.js";

/** A full history loses revisions with every write, so the warning is repeated only at this interval. */
const WARNING_INTERVAL_MS = 600_000;
const EVICTED =
  "the history has lost revisions that no client has compacted, because memory is short or one write changed too many keys; " +
  "compact more often, set historyRetention, or give the node more memory";

/**
 * Returns how much history a group keeps. The group that etcd's API serves keeps it until a client compacts it, unless
 * `maxHistoryBytes` is set.
 */
export function retentionOf(
  config: ResolvedNode,
  { name, runtime, logger }: Pick<GroupOptions, "name" | "runtime" | "logger">,
): Retention {
  return {
    ...historyBudgetOf(config, runtime),
    lastsUntilCompacted: config.etcd?.group === name && config.etcd.keepsHistory,
    onEvicted: evictionWarning(name, runtime.clock, logger),
  };
}

function evictionWarning(group: string, clock: Clock, logger: Logger): Retention["onEvicted"] {
  let warnedAtMs = -Infinity;
  return (oldest) => {
    if (clock.now() - warnedAtMs < WARNING_INTERVAL_MS) return;
    warnedAtMs = clock.now();
    logger.warn({ group, oldest }, EVICTED);
  };
}

/** Returns how many bytes of history the next snapshot may hold: all, the part within the cluster's limit, or none. */
export function savedHistoryBytes(server: NodeKVServer, space: GroupSpaceGate): number {
  const { historyBytes, limits } = server.status();
  const isLasting = server.store.hooks.retention?.lastsUntilCompacted === true;
  if (space.hasRoomForHistory(historyBytes)) return Infinity;
  const limited = limits.historyBytes ?? 0;
  return isLasting && space.hasRoomForHistory(Math.min(historyBytes, limited)) ? limited : 0;
}
