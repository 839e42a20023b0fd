import type { Runtime } from "../runtime/index.js";
import type { StateLimits } from "../service/index.js";
import type { ResolvedNode } from "./config.js";

/** All key/value groups together may take this fraction of the heap. The rest is for the log, for messages, and for garbage. */
const STATE_FRACTION = 1 / 3;

/** Returns the limits of each group's state: the node's settings, with defaults that follow the heap. */
export function stateLimitsOf(config: ResolvedNode, { heapBytes = Infinity }: Runtime): StateLimits {
  const { maxValueBytes: valueBytes, maxStateBytes, maxKeys: keys = Infinity, maxHistoryBytes: historyBytes } = config;
  return {
    valueBytes,
    stateBytes: maxStateBytes ?? Math.floor((heapBytes * STATE_FRACTION) / Math.max(1, config.groups.length)),
    keys,
    historyBytes,
  };
}
