import { expect } from "vitest";

import type { ClientOptions, KvClient } from "../../../server/index.js";
import { shardOf } from "../../../shards/index.js";
import { simulate } from "../../../sim/index.js";
import { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../../tools/sweep/nodes/machine.js";
import { SEED } from "../runner/depth.js";

export const SHARDS = 4;
export const ALL_SHARDS = Array.from({ length: SHARDS }, (_, shard) => shard);

/** Returns a matcher for an error with this code and message. */
export const failure = (code: string, message: RegExp) => ({ code, message: expect.stringMatching(message) });

/** Several clusters of whole nodes on one simulated network. Node ids are unique across the clusters. */
export class ShardedNodes {
  readonly machines: NodeCluster;
  /** The messages that the nodes have logged at level info or above, each after its node's id. */
  readonly log: string[] = [];

  constructor(machines: NodeCluster) {
    this.machines = machines;
  }

  /** Starts or restarts the nodes of one cluster, and returns their addresses. */
  async start(ids: readonly number[], settings: NodeSettings = {}): Promise<string[]> {
    const nodes = ids.map((id) => this.machines.addressOf(id));
    const start = (id: number) => {
      const note = (_: object, text: string) => void this.log.push(`${id}: ${text}`);
      const logger = { debug: () => {}, info: note, warn: note, error: note };
      return this.machines.start(id, { nodes, logger, ...settings });
    };
    await Promise.all(ids.map(start));
    return this.addresses(ids);
  }

  addresses(ids: readonly number[]): string[] {
    return ids.map((id) => this.machines.addressOf(id)).map(({ host, port }) => `${host}:${port}`);
  }

  connect(ids: readonly number[], options: Partial<ClientOptions> = {}): KvClient {
    return this.machines.connect({ nodes: this.addresses(ids) as never, ...options });
  }

  /**
   * Starts a store with its map on node 1, and the groups "east" on node 2 and "west" on node 3. Returns an operator's
   * client.
   */
  async startStore(settings: NodeSettings = {}): Promise<KvClient> {
    const [, east, west] = await Promise.all([1, 2, 3].map((id) => this.start([id], settings)));
    const client = this.connect([1]);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", east!);
    await client.shards.join("west", west!);
    return client;
  }

  sleep(ms: number): Promise<void> {
    return this.machines.runtime.clock.sleep(ms);
  }
}

/** Returns a test that runs `tell` in virtual time with machines 1 to 8, none of which has started. */
export function shardedStory(tell: (nodes: ShardedNodes) => Promise<void>, settings: NodeSettings = {}) {
  return (): Promise<void> =>
    simulate({ seed: SEED, limitMs: 600_000 }, (runtime) =>
      tell(new ShardedNodes(new NodeCluster(runtime, { nodes: 8, settings }))),
    );
}

/** Returns a folder that belongs to a shard. */
export function folderIn(shard: number): string {
  for (let i = 0; ; i++) if (shardOf(`f${i}`, SHARDS) === shard) return `f${i}`;
}

/** Returns a folder that a group owns now. */
export async function folderAt(client: KvClient, group: string): Promise<string> {
  return folderIn((await client.shards.controller().query()).shards.indexOf(group));
}
