import { branchesOf, OpKind, StepKind, TransactionAt } from "../../kvraft/internal.js";
import type { Branches, WriteOp } from "../../kvraft/internal.js";
import { MAP_SHARD, ShardKind, type NodeShardServer, type ShardCommand } from "../../shards/internal.js";

type Shards = Pick<NodeShardServer["group"], "serving">;

/**
 * Whether a command of a key/value group is accepted on a full disk. These are the commands that add no data, and the small ones
 * that move shards away.
 */
export function addsNoKeys(command: WriteOp | ShardCommand, shards: Shards): boolean {
  switch (command[0]) {
    case OpKind.delete:
    case OpKind.deleteRange:
    case OpKind.revoke:
    case OpKind.etcdRevoke:
    case OpKind.compact:
      return true;
    case OpKind.put:
    case OpKind.putIf:
    case OpKind.putFor:
    case OpKind.append:
    case OpKind.increment:
    case OpKind.touch:
    case OpKind.grant:
    case OpKind.etcdGrant:
    case ShardKind.install:
      return false;
    case OpKind.transaction: {
      const ops = [...command[TransactionAt.thenOps], ...command[TransactionAt.otherwiseOps]];
      return ops.every((op) => op[0] === OpKind.get || addsNoKeys(op, shards));
    }
    case OpKind.etcdTxn:
      return hasNoPut(branchesOf(command));
    case ShardKind.routed: {
      const [, shard, epoch, inner] = command;
      // The client of a shard that has moved must hear that, because the new owner may have room.
      return shard === MAP_SHARD || shards.serving(shard, epoch) === undefined || addsNoKeys(inner, shards);
    }
    default:
      return true;
  }
}

function hasNoPut([, success, failure]: Branches): boolean {
  return [...success, ...failure].every((step) =>
    step[0] === StepKind.txn ? hasNoPut(branchesOf(step)) : step[0] !== StepKind.put,
  );
}
