import type { Runtime } from "../../../runtime/index.js";
import type { ResolvedNode } from "../../config/config.js";
import { logLimitsOf } from "../../config/state-limits.js";
import { engines } from "./engines.js";
import type { GroupEngineOptions } from "./options.js";

/** Returns the options of a group's consensus engine, which follow from the node's settings. */
export function engineOptionsOf(
  config: ResolvedNode,
  runtime: Runtime,
  maxFrameBytes: number,
  hasPort: boolean,
): GroupEngineOptions {
  const { electionTimeout, heartbeatInterval } = config;
  return {
    engine: engines[config.engine],
    config: {
      followerBatchMs: Math.min(config.followerBatchMs, heartbeatInterval),
      heartbeatMs: heartbeatInterval,
      electionTimeoutMinMs: electionTimeout,
      electionTimeoutMaxMs: 2 * electionTimeout,
    },
    // A node without a port never has a follower to keep entries for.
    logLimits: { ...logLimitsOf(config, runtime), ...(!hasPort && { keptLogBytes: 0 }) },
    maxFrameBytes,
  };
}
