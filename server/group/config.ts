import type { Runtime } from "../../runtime/index.js";
import type { ResolvedNode } from "../config/config.js";
import { logLimitsOf, stateLimitsOf } from "../config/state-limits.js";
import { engines } from "./engines.js";
import { groupDirectory, type GroupOptions } from "./group.js";

type Copied = "myid" | "maxPendingBytes" | "maxSessions" | "maxWatches" | "maxClusterVersion";
type GroupConfig = Pick<GroupOptions, Copied | "name" | "engine" | "config" | "limits" | "logLimits" | "dir">;

/** Returns the options of a group that follow from the node's settings. */
export function groupConfigOf(name: string, config: ResolvedNode, runtime: Runtime): GroupConfig {
  const { myid, maxPendingBytes, maxSessions, maxWatches, maxClusterVersion } = config;
  const { electionTimeout, heartbeatInterval } = config;
  return {
    name,
    myid,
    engine: engines[config.engine],
    config: {
      followerBatchMs: Math.min(config.followerBatchMs, heartbeatInterval),
      heartbeatMs: heartbeatInterval,
      electionTimeoutMinMs: electionTimeout,
      electionTimeoutMaxMs: 2 * electionTimeout,
    },
    maxPendingBytes,
    maxSessions,
    maxWatches,
    limits: stateLimitsOf(config, runtime),
    logLimits: logLimitsOf(config, runtime),
    maxClusterVersion,
    dir: config.enableDataPersistence ? groupDirectory(config.dataDir, myid, name) : null,
  };
}
