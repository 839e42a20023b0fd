import type { GetResult, PutResult, ShardClientOptions, ShardCtrler, VersionedClerk } from "../index.js";

export { makeShardCtrler, startKVSrv } from "./shardctrler.js";
export { startShardGroup } from "./shardgrp.js";

// The clerk of the sharded store. The tests of 5A to 5C load this file. Start with initConfig and query in
// shardctrler.ts, then write Get and Put in shardgrp.ts and this clerk, and then the moves.

class ShardKVClerk implements VersionedClerk {
  readonly controller: ShardCtrler;
  readonly options: ShardClientOptions;

  constructor(controller: ShardCtrler, options: ShardClientOptions) {
    this.controller = controller;
    this.options = options;
  }

  async get(_key: string): Promise<GetResult> {
    // TODO 5A: call the group `ownerOf(config, shardOfKey(key))`. After ErrWrongGroup, or if the group does not answer,
    // pause briefly, read the configuration again with `controller.query()`, and retry.
    throw new Error("ShardKVClerk.get is not written yet");
  }

  async put(_key: string, _value: string, _version: number): Promise<PutResult> {
    // TODO 5A: as in get. If `callGroup` has reported a doubt, even at another group, ErrVersion becomes ErrMaybe.
    throw new Error("ShardKVClerk.put is not written yet");
  }
}

export function makeShardKVClerk(controller: ShardCtrler, options: ShardClientOptions): VersionedClerk {
  return new ShardKVClerk(controller, options);
}
