import { makeKVSrvClerk, ownerOf, SHARD_COUNT } from "../../../../tools/labs/index.js";
import type { ShardClientOptions, ShardConfig, ShardCtrler, VersionedClerk } from "../../../../tools/labs/index.js";
import type { Op, Reply } from "../../../../tools/labs/project/shardgrp.js";
import { has } from "./mistakes.js";
import { callGroup } from "./shardgrp.js";

/** The keys "current" and "next" each hold a configuration, and their versions equal its number. */
class Controller implements ShardCtrler {
  readonly options: ShardClientOptions;
  readonly store: VersionedClerk;

  constructor(options: ShardClientOptions) {
    this.options = options;
    this.store = makeKVSrvClerk(options.configStore, { runtime: options.runtime });
  }

  async initConfig(config: ShardConfig): Promise<void> {
    for (const key of ["current", "next"]) await this.store.put(key, JSON.stringify(config), 0);
  }

  async query(): Promise<ShardConfig> {
    return JSON.parse((await this.store.get("current")).value) as ShardConfig;
  }

  async changeConfigTo(config: ShardConfig): Promise<void> {
    const text = JSON.stringify(config);
    const isBlind = has("the next configuration is written without comparing versions");
    const version = isBlind ? (await this.store.get("next")).version : config.number - 1;
    await this.store.put("next", text, version);
    if (isBlind || (await this.store.get("next")).value === text) await this.finish(config);
  }

  async initController(): Promise<void> {
    if (has("a new controller does not finish the change")) return;
    await this.finish(JSON.parse((await this.store.get("next")).value) as ShardConfig);
  }

  async finish(next: ShardConfig): Promise<void> {
    const current = await this.query();
    if (current.number >= next.number) return;
    const publish = () => this.store.put("current", JSON.stringify(next), current.number);
    if (has("the configuration is published before the moves")) await publish();
    for (let shard = 0; shard < SHARD_COUNT; shard++) {
      if (current.shards[shard] !== next.shards[shard] && !(await this.move(shard, current, next))) return;
    }
    await publish();
  }

  /** Returns false if another controller has finished the change. */
  async move(shard: number, from: ShardConfig, to: ShardConfig): Promise<boolean> {
    const call = async (config: ShardConfig, op: Op): Promise<Reply | null> => {
      for (;;) {
        const reply = await callGroup(this.options.endsOf(ownerOf(config, shard)!), op);
        if (reply !== null) return reply.err === "OK" ? reply : null;
        const isFinished = (await this.query()).number >= to.number;
        if (isFinished && !has("the configuration is published before the moves")) return null;
        await this.options.runtime.clock.sleep(20);
      }
    };
    const args = { shard, configNumber: to.number };
    const frozen = await call(from, { type: "FreezeShard", ...args });
    if (frozen === null) return false;
    const install = () => call(to, { type: "InstallShard", ...args, data: frozen.data! });
    const remove = () => call(from, { type: "DeleteShard", ...args });
    const [first, second] = has("the delete comes before the install") ? [remove, install] : [install, remove];
    return (await first()) !== null && (await second()) !== null;
  }
}

export function makeShardCtrler(options: ShardClientOptions): ShardCtrler {
  return new Controller(options);
}
