// A small correct solution of 5A to 5C in the shape of the skeletons. It stands on the shipped kvsrv and rsm.

import { ownerOf, shardOfKey } from "../../../../tools/labs/index.js";
import type { GetResult, PutResult, ShardClientOptions, ShardConfig } from "../../../../tools/labs/index.js";
import type { ShardCtrler, VersionedClerk } from "../../../../tools/labs/index.js";
import type { Op, Reply } from "../../../../tools/labs/project/shardgrp.js";
import { has } from "./mistakes.js";
import { callGroup } from "./shardgrp.js";

export { startKVSrv } from "../../../../tools/labs/index.js";
export { makeShardCtrler } from "./shardctrler.js";
export { startShardGroup } from "./shardgrp.js";

export function makeShardKVClerk(controller: ShardCtrler, { endsOf, runtime }: ShardClientOptions): VersionedClerk {
  let config: ShardConfig | undefined;
  const call = async (op: Extract<Op, { key: string }>, onDoubt?: () => void): Promise<Reply> => {
    for (;;) {
      config ??= await controller.query();
      const reply = await callGroup(endsOf(ownerOf(config, shardOfKey(op.key))!), op, onDoubt);
      if (reply !== null && reply.err !== "ErrWrongGroup") return reply;
      if (reply !== null || !has("the clerk keeps calling a group that has left")) config = undefined;
      await runtime.clock.sleep(20);
    }
  };
  return {
    get: async (key) => (await call({ type: "Get", key })) as GetResult,
    async put(key, value, version) {
      let isInDoubt = false;
      const { err } = await call({ type: "Put", key, value, version }, () => (isInDoubt = true));
      const isMaybe = err === "ErrVersion" && isInDoubt && !has("a resent put reports ErrVersion");
      return isMaybe ? "ErrMaybe" : (err as PutResult);
    },
  };
}
