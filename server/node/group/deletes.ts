import { addsData, reserveShareOf, ReserveShare, steersWorkers, type WriteOp } from "../../../kvraft/internal.js";
import { MAP_SHARD, ShardKind, type NodeShardServer, type ShardCommand } from "../../../shards/internal.js";
import { sizeOf } from "../../../storage/index.js";

/** A full disk takes the command of a lock or a job only up to this size. An election may have a large value. */
const MAX_LOCK_BYTES = 2048;

type Shards = Pick<NodeShardServer["group"], "serving">;

/**
 * Whether a command of a key/value group is accepted on a full disk. These are the commands that add no data, and the
 * small ones that move shards away, take a lock, or run a job or a queue.
 */
export function addsNoKeys(command: WriteOp | ShardCommand, shards: Shards): boolean {
  if (command[0] === ShardKind.install) return false;
  if (command[0] !== ShardKind.routed) return needsNoRoom(command as WriteOp);
  // A routed command wraps an ordinary write, `inner`, for one shard. `MAP_SHARD` holds the shard map.
  const [, shard, epoch, inner] = command;
  // The client of a shard that has moved must be told of the move, because the shard's new group may have room.
  return shard === MAP_SHARD || shards.serving(shard, epoch) === undefined || needsNoRoom(inner);
}

/**
 * Other leases than those of workers are left out, because a program may grant one for each key that it then fails to
 * put.
 */
function needsNoRoom(op: WriteOp): boolean {
  if (!addsData(op)) return true;
  const isNeeded = (reserveShareOf(op) ?? 0) >= ReserveShare.lock || steersWorkers(op);
  return isNeeded && sizeOf(op) <= MAX_LOCK_BYTES;
}
