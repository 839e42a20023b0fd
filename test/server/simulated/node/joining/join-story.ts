import type { Clerk } from "../../../../../kvraft/index.js";
import type { KvClient, KvNode } from "../../../../../server/index.js";
import { CLUSTER_VERSION } from "../../../../../service/internal.js";
import type { NodeCluster, NodeClusterOptions } from "../../../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../../../harness/sim/node-story.js";

type Story = (cluster: NodeCluster, members: KvClient["members"], clerk: Clerk) => Promise<void>;

/** A story about a cluster at the newest version that has taken a write, and has two spare machines. */
export function story(tell: Story, options: NodeClusterOptions = {}): () => Promise<void> {
  const run = async (cluster: NodeCluster): Promise<void> => {
    await cluster.startAll();
    const { clerk, members } = cluster.connect();
    await clerk.put("k", "a");
    await cluster.until(() => cluster.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
    await tell(cluster, members, clerk);
  };
  return () => withNodes(run, { spares: 2, ...options });
}

export function untilRemoved(node: KvNode): Promise<string> {
  return new Promise((resolve) => void node.once("removed", ({ reason }) => resolve(reason)));
}
