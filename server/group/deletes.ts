import { addsData, type WriteOp } from "../../kvraft/internal.js";
import { MAP_SHARD, ShardKind, type NodeShardServer, type ShardCommand } from "../../shards/internal.js";

type Shards = Pick<NodeShardServer["group"], "serving">;

/**
 * Whether a command of a key/value group is accepted on a full disk. These are the commands that add no data, and the
 * small ones that move shards away.
 */
export function addsNoKeys(command: WriteOp | ShardCommand, shards: Shards): boolean {
  if (command[0] === ShardKind.install) return false;
  if (command[0] !== ShardKind.routed) return !addsData(command as WriteOp);
  // A routed command wraps an ordinary write, `inner`, for one shard. `MAP_SHARD` holds the shard map.
  const [, shard, epoch, inner] = command;
  // The client of a shard that has moved must be told of the move, because the shard's new group may have room.
  return shard === MAP_SHARD || shards.serving(shard, epoch) === undefined || !addsData(inner);
}
