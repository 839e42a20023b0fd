import { connect, type KvClient } from "../../../../../server/index.js";
import { socketsOf } from "../../../../../sim/internal.js";
import type { NodeSettings } from "../../../../../tools/sweep/nodes/machine.js";
import { EPOCH_MS, restoreRuntime } from "../../../../harness/sim/restores.js";
import { restoreStory, type RestorableNodes } from "../../../../harness/sim/sharded-backups.js";
import { ALL_SHARDS, folderIn, SHARDS } from "../../../../harness/sim/sharded-nodes.js";

export const EAST = 2;
export const WEST = 3;
export const ABANDON = { abandon: true };
export const keyIn = (shard: number): string => `${folderIn(shard)}/key`;
export const fill = ({ clerk }: KvClient, value: string) =>
  Promise.all(ALL_SHARDS.map((shard) => clerk.put(keyIn(shard), value)));
export const valuesOf = ({ clerk }: KvClient) => Promise.all(ALL_SHARDS.map((shard) => clerk.get(keyIn(shard))));
export const stateOf = (client: KvClient) => client.shards.controller().state();

/** Returns an operator's client whose clock has a time of day. */
export function operatorOf(nodes: RestorableNodes, epochMs = EPOCH_MS, options: object = {}): KvClient {
  const { runtime: outer, cluster, secret } = nodes.machines;
  const { clock } = outer;
  const runtime = { ...restoreRuntime(outer), timeOfDay: () => epochMs + clock.now() };
  return connect({ nodes: nodes.addresses([1]), secret, runtime, sockets: socketsOf(cluster.client(98)), ...options });
}

/**
 * A story about a store with its map on node 1. West has the shards 0 and 1, and east 2 and 3. Each has a key with the
 * value "old".
 */
export function lossStory(
  tell: (nodes: RestorableNodes, client: KvClient) => Promise<void>,
  settings: NodeSettings = {},
): () => Promise<void> {
  return restoreStory(async (nodes) => {
    await Promise.all([1, EAST, WEST].map((id) => nodes.start([id], settings)));
    const client = operatorOf(nodes);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", nodes.addresses([EAST]));
    await client.shards.join("west", nodes.addresses([WEST]));
    await fill(client, "old");
    await tell(nodes, client);
  });
}
