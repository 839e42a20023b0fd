// Describes the slow disks and links that a node reports in its status.

import type { NodeStatus, Slowness } from "../protocol/status.js";

/** A link is slow if fewer round trips than this fit into an election timeout. */
export const ROUND_TRIPS_PER_TIMEOUT = 5;

export function describeSlowness({ peer, ms }: Slowness): { readonly text: string; readonly advice: string } {
  if (peer === null) {
    return {
      text: `the disk is slow: a sync takes ${ms} ms`,
      advice: "use a faster volume, raise its limit on IOPS, or move other load off it",
    };
  }
  return {
    text: `the link to node ${peer} is slow: a round trip takes ${ms} ms`,
    advice: `check the network; if the nodes are that far apart, set preferredLeaders, and electionTimeout above ${ROUND_TRIPS_PER_TIMEOUT * ms} ms`,
  };
}

/**
 * Returns the milliseconds of a round trip on a node's link to `peer`, or of a sync on its disk if `peer` is null.
 * Returns 0 unless the node reports that link or disk as slow.
 */
export function slowMsOf(status: NodeStatus | null, peer: number | null = null): number {
  return status?.slow?.find((slowness) => slowness.peer === peer)?.ms ?? 0;
}
