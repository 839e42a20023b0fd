import {
  decode,
  encode,
  FIRST_GROUP,
  makeRsm,
  makeService,
  SHARD_COUNT,
  shardOfKey,
} from "../../../../tools/labs/index.js";
import type { ClientEnd, KVServer, ShardGroupOptions, StateMachine } from "../../../../tools/labs/index.js";
import type { Op, Reply, ShardData } from "../../../../tools/labs/project/shardgrp.js";
import { has } from "./mistakes.js";

interface Shard {
  /** The highest configuration number that a controller's request has carried. */
  number: number;
  state: "served" | "frozen" | "absent";
  data: ShardData;
}

class Shards implements StateMachine<Op, Reply> {
  shards: Shard[];

  constructor(group: string) {
    const state = group === FIRST_GROUP ? "served" : "absent";
    this.shards = Array.from({ length: SHARD_COUNT }, () => ({ number: 0, state, data: [] }));
  }

  doOp(op: Op): Reply {
    if (op.type === "Get" || op.type === "Put") return this.serve(op);
    const shard = this.shards[op.shard]!;
    const isLate = op.configNumber < shard.number;
    if (isLate && !(op.type === "FreezeShard" && has("a late freeze is obeyed"))) return { err: "ErrStale" };
    const isRepeated = op.configNumber === shard.number;
    shard.number = op.configNumber;
    if (op.type === "FreezeShard") {
      if (shard.state === "served") shard.state = "frozen";
      return { err: "OK", data: shard.data };
    }
    if (op.type === "DeleteShard") {
      const isKept = has("a shard is never deleted") || has("a group that joins again serves its old shards");
      if (!isKept) shard.data = [];
      shard.state = "absent";
    } else if (!isRepeated || has("an install at an equal number overwrites")) {
      shard.state = "served";
      if (shard.data.length > 0 && has("a group that joins again serves its old shards")) return { err: "OK" };
      shard.data = op.data.map(([key, value, version]) => [key, value, has("versions are left behind") ? 0 : version]);
    }
    return { err: "OK" };
  }

  serve(op: Extract<Op, { key: string }>): Reply {
    const shard = this.shards[shardOfKey(op.key)]!;
    const isThawed = shard.state === "frozen" && has("a frozen shard still takes writes");
    if (shard.state !== "served" && !isThawed) return { err: "ErrWrongGroup" };
    const entry = shard.data.find(([key]) => key === op.key);
    const [, value, version] = entry ?? ["", "", 0];
    if (op.type === "Get") return { err: entry ? "OK" : "ErrNoKey", value, version };
    if (op.version !== version) return { err: entry ? "ErrVersion" : "ErrNoKey" };
    shard.data = [...shard.data.filter((other) => other !== entry), [op.key, op.value, version + 1]];
    return { err: "OK" };
  }

  snapshot(): Uint8Array {
    return encode(this.shards);
  }

  restore(snapshot: Uint8Array): void {
    this.shards = decode(snapshot) as Shard[];
    for (const shard of this.shards) {
      if (has("a snapshot lacks the shards' numbers")) shard.number = 0;
      if (has("a snapshot lacks which shards are frozen") && shard.state === "frozen") shard.state = "served";
    }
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

/** Tries each server once. `onDoubt` is called for each attempt that may have been applied without an answer. */
export async function callGroup(servers: readonly ClientEnd[], op: Op, onDoubt = () => {}): Promise<Reply | null> {
  for (const server of servers) {
    const reply = await server.call<Reply>(`ShardGroup.${op.type}`, op);
    if (reply !== null && reply.err !== "ErrWrongLeader") return reply;
    onDoubt();
  }
  return null;
}
