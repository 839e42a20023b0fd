// Checks that a shard fits the target of its move. An install ignores the target's limits, so the mover checks them
// before it freezes the shard.
//
// A target's report lacks a shard until it is installed there. So that moves which run at the same time do not count on
// the same room, the mover keeps a *reservation* for each of them in its own memory.

import { MoveBlockedError } from "../errors.js";
import type { GroupReport, ShardReport } from "../protocol.js";

interface Capacity {
  keys: number;
  bytes: number;
  heapBytes: number;
  diskBytes: number;
}

/** The capacity that each moving shard will take at the group `to`, by shard. */
export type Reservations = Map<number, Readonly<Capacity> & { readonly to: string }>;

/** Returns whether a group has a limit on its disk space, bytes or keys. */
export function hasLimits({ freeDiskBytes, freeBytes, freeKeys }: GroupReport): boolean {
  return freeDiskBytes !== undefined || freeBytes !== null || freeKeys !== null;
}

/** Reserves room for a shard at the group `to`, whose report is `target`. @throws MoveBlockedError */
export function reserve(reservations: Reservations, shardReport: ShardReport, to: string, target: GroupReport): void {
  if (target.isDiskFull) {
    throw new MoveBlockedError(`the disk of group ${to} is full; free disk space, or move the shard to another group`);
  }

  const { shard, bytes, heapBytes = bytes, historyBytes = 0, keys } = shardReport;
  const diskBytes = bytes + historyBytes;
  const free = freeCapacityFor(shard, to, target, reservations);

  const check = (needed: number, available: number, unit: string, setting: string): void => {
    const room = Math.max(0, available);
    if (needed <= room) return;
    const what = `shard ${shard} has ${needed} ${unit}, but group ${to} has capacity for ${room}`;
    throw new MoveBlockedError(`${what}; raise its ${setting}, or move the shard to another group`);
  };
  check(keys, free.keys, "keys", "maxKeys");
  check(bytes, free.bytes, "bytes", "maxStateBytes");
  check(heapBytes, free.heapBytes, "bytes on the heap", "--max-old-space-size");
  check(diskBytes, free.diskBytes, "bytes with its history", "disk space");
  reservations.set(shard, { to, bytes, heapBytes, diskBytes, keys });
}

/** Returns the capacity that a target has left for `shard`, after the reservations of the other shards. */
function freeCapacityFor(shard: number, to: string, target: GroupReport, reservations: Reservations): Capacity {
  const copies = new Map(target.shards.map((each) => [each.shard, each]));
  // The parts that have arrived have taken their disk space already, so a shard needs that much less.
  const arrivedBytes = (copy: ShardReport | undefined): number => (copy?.state === "arriving" ? copy.bytes : 0);

  const free: Capacity = {
    keys: target.freeKeys ?? Infinity,
    bytes: target.freeBytes ?? Infinity,
    heapBytes: target.freeHeapBytes ?? Infinity,
    diskBytes: (target.freeDiskBytes ?? Infinity) + arrivedBytes(copies.get(shard)),
  };

  for (const [other, reserved] of reservations) {
    const copy = copies.get(other);
    const isInReport = copy?.state === "serving" || copy?.state === "installed";
    if (other === shard || reserved.to !== to || isInReport) continue;
    free.keys -= reserved.keys;
    free.bytes -= reserved.bytes;
    free.heapBytes -= reserved.heapBytes;
    free.diskBytes -= Math.max(0, reserved.diskBytes - arrivedBytes(copy));
  }
  return free;
}
