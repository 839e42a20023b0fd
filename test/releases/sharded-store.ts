import { cpSync } from "node:fs";
import { join } from "node:path";

import { expect } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import type { KvClient, NodeConfig } from "../../server/index.js";
import { scratch } from "../harness/process/nodes.js";
import type { Build, Outcome } from "./build.js";
import { LIMIT, MixedCluster, SECRET } from "./cluster.js";

/** A sharded store of two groups. The cluster of `east` also holds the shard map, and `west` has one node. */
export class ShardedStore {
  readonly east: MixedCluster;
  readonly west: MixedCluster;

  private constructor(east: MixedCluster, west: MixedCluster) {
    this.east = east;
    this.west = west;
  }

  /** Starts no node yet. */
  static async create(engine: EngineName, eastSize = 1, more: Partial<NodeConfig> = {}): Promise<ShardedStore> {
    const settings = { engine, secret: SECRET, ...more };
    return new ShardedStore(await MixedCluster.create(settings, eastSize), await MixedCluster.create(settings, 1));
  }

  async startWith(build: Build): Promise<void> {
    await Promise.all([this.east.startWith(build), this.west.startWith(build)]);
  }

  /** Starts both clusters, and shards them with a client of the same build, which it returns. */
  async init(build: Build): Promise<KvClient> {
    await this.startWith(build);
    const client = this.east.clientOf(build);
    await client.shards.init({ ...LIMIT, count: 4 });
    for (const name of ["east", "west"] as const) {
      const servers = this[name].ids.map((id) => this[name].addressOf(id));
      await client.shards.join(name, servers, LIMIT);
    }
    return client;
  }

  /** Runs that build's `kvraft restore`. If it succeeds, the data directories of both clusters hold the result. */
  async restore(build: Build, file: string): Promise<Outcome> {
    const { east, west } = this;
    const dataDir = scratch();
    const nodes = ["--nodes", east.listOf(...east.ids), "--shard-groups", `west=${west.listOf(1)}`];
    const outcome = await build.run("restore", file, "--data-dir", dataDir, ...nodes);
    if (outcome.exit !== 0) return outcome;
    cpSync(join(dataDir, "east"), join(east.directory, "data"), { recursive: true });
    cpSync(join(dataDir, "west"), join(west.directory, "data"), { recursive: true });
    return outcome;
  }

  async crash(): Promise<void> {
    await this.west.kill(1);
    await this.east.crash();
    await this.west.closeClients();
  }
}

/** Moves the shard of a folder to a group, and waits for the end of the move. */
export async function moveFolder({ shards }: KvClient, folder: string, group: string): Promise<void> {
  await shards.move((await shards.where(folder, LIMIT)).shard, group, LIMIT);
  expect(await shards.where(folder, LIMIT)).toMatchObject({ owner: { name: group } });
}
