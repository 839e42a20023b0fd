import {
  makeService,
  type ClientEnd,
  type GetResult,
  type KVServer,
  type PutResult,
  type ShardGroupOptions,
  type StateMachine,
} from "../index.js";
// To use the shipped solution instead of your own rsm, import makeRsm from "kvraft/labs".
import { makeRsm } from "./rsm.js";

// A shard group: a replicated versioned store that serves only the shards that it owns. Groups never call each other.
// The controller moves a shard by freezing it at its old group, installing it at the new one, and deleting it at the
// old one.

/** The keys of one shard. Versions move with their values. */
export type ShardData = [key: string, value: string, version: number][];

/** The arguments of a controller's request. Keep the field `shard`: failure reports find a shard's moves by it. */
export interface MoveArgs {
  shard: number;
  /** The number of the configuration that moves the shard. */
  configNumber: number;
}

export type Op =
  | { type: "Get"; key: string }
  | { type: "Put"; key: string; value: string; version: number }
  | ({ type: "FreezeShard" } & MoveArgs)
  | ({ type: "InstallShard"; data: ShardData } & MoveArgs)
  | ({ type: "DeleteShard" } & MoveArgs);

export interface Reply {
  /**
   * ErrWrongGroup: this group does not serve the key's shard now. ErrStale: a later configuration has moved the shard.
   */
  err: GetResult["err"] | PutResult | "ErrWrongLeader" | "ErrWrongGroup" | "ErrStale";
  value?: string;
  version?: number;
  data?: ShardData;
}

class Shards implements StateMachine<Op, Reply> {
  readonly group: string;

  constructor(group: string) {
    this.group = group;
    // TODO 5A: keep each shard's keys apart, and whether the shard is served, frozen or absent. The group FIRST_GROUP
    // starts with all SHARD_COUNT shards, and every other group with none.
  }

  doOp(_op: Op): Reply {
    // TODO 5A: Get and Put work as in kvsrv if the shard `shardOfKey(key)` is served. Decide that here, in log order,
    // because a freeze may be committed between a request's arrival and its execution.
    // TODO 5A: FreezeShard stops serving a shard and returns its data, InstallShard serves it, DeleteShard discards it.
    // TODO 5A: these requests can arrive twice, or late. Remember the highest configNumber of each shard, and decide
    // for each of the three what it may do below that number, and what at that number.
    return { err: "ErrWrongGroup" };
  }

  snapshot(): Uint8Array {
    // TODO 5A: `encode` everything that doOp depends on, including the numbers of the shards that have left
    throw new Error("Shards.snapshot is not written yet");
  }

  restore(_snapshot: Uint8Array): void {
    throw new Error("Shards.restore is not written yet");
  }
}

export function startShardGroup({ group, ...options }: ShardGroupOptions): KVServer {
  const rsm = makeRsm(options, new Shards(group));
  const submit = async (op: Op): Promise<Reply> => {
    const submitted = await rsm.submit(op);
    return submitted.err === "OK" ? submitted.result : submitted;
  };
  const handlers = { Get: submit, Put: submit, FreezeShard: submit, InstallShard: submit, DeleteShard: submit };
  return { raft: rsm.raft, service: makeService("ShardGroup", handlers), kill: () => rsm.kill() };
}

/**
 * Sends `op` to the leader of a group, as `end.call("ShardGroup." + op.type, op)`. Returns null if no leader answered.
 * Calls `onDoubt` after each attempt that got null or ErrWrongLeader, because that attempt may still be applied.
 */
export async function callGroup(
  _servers: readonly ClientEnd[],
  _op: Op,
  _onDoubt: () => void = () => {},
): Promise<Reply | null> {
  // TODO 5A: try each server. Do not retry forever: a group that has left is shut down, and the caller has to find out.
  throw new Error("callGroup is not written yet");
}
