import type { ShardClientOptions, ShardConfig, ShardCtrler, VersionedClerk } from "../index.js";
// To use the shipped solution instead of your own kvsrv, take these two functions from "kvraft/labs".
import { makeKVSrvClerk } from "./kvsrv.js";
export { startKVSrv } from "./kvsrv.js";

// The shard controller is a library that an administrator runs for a moment. It keeps its state in a versioned store,
// so that the next controller can take over. Parts: 5A moves shards, 5B survives a controller's death, 5C several at
// once.
//
// Configurations are given: a ShardConfig is plain data that JSON.stringify can store, and the tests compute each next
// one.

class Controller implements ShardCtrler {
  readonly options: ShardClientOptions;
  readonly store: VersionedClerk;

  constructor(options: ShardClientOptions) {
    this.options = options;
    this.store = makeKVSrvClerk(options.configStore, { runtime: options.runtime });
  }

  async initConfig(_config: ShardConfig): Promise<void> {
    // TODO 5A: store the configuration. Its only group already has all shards.
    throw new Error("Controller.initConfig is not written yet");
  }

  async query(): Promise<ShardConfig> {
    // TODO 5A: read the current configuration from the store
    throw new Error("Controller.query is not written yet");
  }

  async changeConfigTo(_config: ShardConfig): Promise<void> {
    // TODO 5A: freeze, install and delete each shard whose owner changes, then make `config` the current configuration.
    // `options.endsOf(ownerOf(config, shard))` reaches a shard's group, and `callGroup` in shardgrp.ts calls it.
    // TODO 5B: first store `config` as the next configuration, so that a successor knows what to finish.
    // TODO 5C: only one configuration may take each number. Use the version of the put, and read back after ErrMaybe.
    // TODO 5C: while a group does not answer, check whether another controller has finished the change.
    throw new Error("Controller.changeConfigTo is not written yet");
  }

  async initController(): Promise<void> {
    // TODO 5B: if the next configuration is ahead of the current one, finish that change
  }
}

export function makeShardCtrler(options: ShardClientOptions): ShardCtrler {
  return new Controller(options);
}
