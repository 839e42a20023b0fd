import { expect } from "vitest";

import type { KvClient, KvNode } from "../../../server/index.js";
import type { NodeCluster, NodeClusterOptions } from "../../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../../tools/sweep/nodes/machine.js";
import { withNodes } from "../../harness/sim/node-story.js";

export const MORE = { groups: ["kv", "more"] };
/** Long enough for several elections, and for several checks of a group that has not begun. */
export const QUIET_MS = 4000;

/** Restarts nodes with other settings. All of them are down in between. */
export async function restart(cluster: NodeCluster, ids: readonly number[], settings: NodeSettings): Promise<void> {
  for (const { id } of cluster.running) if (ids.includes(id)) cluster.crash(id);
  await Promise.all(ids.map((id) => cluster.join(id, settings, [...new Set([...ids, 1, 2])])));
}

/** Writes to the added group through its leader, because a node without the group would refuse the write. */
export async function write(cluster: NodeCluster, value: string): Promise<void> {
  const leader = (): KvNode | undefined => cluster.running.find((node) => node.status().groups["more"]?.isSettled);
  await cluster.until(() => leader() !== undefined);
  await leader()?.clerkOf("more").put("k", value);
}

export const leadersOf = (cluster: NodeCluster, ids: readonly number[]): (number | null)[] =>
  ids.map((id) => cluster.node(id).leaderOf("more"));

export const storyOn =
  (engine: "raft" | "paxos") =>
  (tell: (cluster: NodeCluster, client: KvClient) => Promise<void>, options?: NodeClusterOptions) =>
  () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        await client.clerk.put("k", "a");
        await tell(cluster, client);
        expect(cluster.failures).toEqual([]);
      },
      {
        spares: 2,
        ...options,
        settings: { ...options?.settings, engine, heartbeatInterval: 200, electionTimeout: 600 },
      },
    );
