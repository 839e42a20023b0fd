// Checks, for plan-change.ts, whether a node that waits to be added (the joiner) can hold the cluster's state. A node
// that cannot would run out of memory or disk while it copies the state, again after each restart, and the change would
// never finish.
//
// The heap, the memory and the disk are checked in that order. For example, if the leader's snapshots take 300 MB and
// its logs 100 MB, an empty joiner needs 700 MB of disk space: the logs, and two snapshots of each group.

import type { Disk, Runtime } from "../../../runtime/index.js";
import type { ResolvedNode } from "../../config/config.js";
import { memoryCapacityOf, type MemoryCapacity } from "../../config/state-limits.js";
import type { Capacity } from "../../protocol/standing.js";
import { allGroups, type GroupStatus, type NodeStatus } from "../../protocol/status.js";

/** Measures what this node can hold in `directory` and in memory. */
export async function measureCapacity(
  config: ResolvedNode,
  runtime: Runtime,
  disk: Disk,
  directory: string,
): Promise<Capacity> {
  // Some file systems cannot tell, which must not keep a node out.
  const freeDiskBytes = (await disk.freeBytes?.(directory).catch(() => undefined)) ?? Infinity;
  return { ...memoryCapacityOf(config, runtime), freeDiskBytes };
}

/**
 * Returns what the joiner lacks, with the remedy, or null if the leader's state fits. A joiner with the leader's memory
 * always passes that check, so that a cluster that is over its limit can still replace a machine.
 */
export function shortageOf(
  joiner: { readonly capacity: Capacity; readonly status: NodeStatus },
  leader: { readonly memory: MemoryCapacity; readonly status: NodeStatus },
): string | null {
  const { stateBytes, heapBytes = stateBytes, historyBytes, freeDiskBytes } = joiner.capacity;
  // The leader's limit decides how much history every replica must keep, so any excess takes the room of keys.
  const history = total(leader.status, ({ store }) => store?.historyBytes ?? 0);
  const excess = Math.max(0, Math.min(history, leader.memory.historyBytes) - historyBytes);
  const onHeap = excess + total(leader.status, ({ store, snapshotBytes }) => store?.heapBytes ?? snapshotBytes);
  if (onHeap > heapBytes && heapBytes < leader.memory.heapBytes) {
    const what = `has memory for ${heapBytes} bytes of state, but the cluster's groups hold ${onHeap}`;
    return `${what}; start it with a larger heap (--max-old-space-size of Node.js), and raise its maxStateBytes if that is set`;
  }
  const state = excess + total(leader.status, ({ store, snapshotBytes }) => store?.bytes ?? snapshotBytes);
  if (state > stateBytes && stateBytes < leader.memory.stateBytes) {
    const what = `has memory for ${stateBytes} bytes of state, but the cluster's groups hold ${state}`;
    return `${what}; give it more memory, and raise its maxMemoryBytes and maxStateBytes if they are set`;
  }
  // A snapshot stays on disk until its successor is complete. The joiner's present files count as room, because it
  // overwrites them. It has some if it has lost only one group.
  const needed = total(leader.status, ({ snapshotBytes, logBytes }) => 2 * snapshotBytes + logBytes);
  const room = freeDiskBytes + total(joiner.status, ({ snapshotBytes, logBytes }) => snapshotBytes + logBytes);
  if (needed <= room) return null;
  const what = `has ${room} bytes of disk space, but the log and two snapshots of each group need ${needed}`;
  return `${what}; free some space, or give it a dataDir on a larger disk`;
}

function total(status: NodeStatus, bytesOf: (group: GroupStatus) => number): number {
  return Object.values(allGroups(status)).reduce((sum, group) => sum + bytesOf(group), 0);
}
