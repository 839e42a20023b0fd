import type { KvClient } from "../../../server/index.js";
import type { NodeCluster, NodeClusterOptions } from "../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../harness/sim/node-story.js";

export const ENGINES = ["raft", "paxos"] as const;
/** Rare heartbeats keep these long stories cheap. */
const CALM = { heartbeatInterval: 200, electionTimeout: 600 };

export function story(
  tell: (cluster: NodeCluster, client: KvClient) => Promise<void>,
  { settings, ...options }: NodeClusterOptions = {},
): Promise<void> {
  const run = async (cluster: NodeCluster): Promise<void> => {
    await cluster.startAll();
    const client = cluster.connect({ nodes: [cluster.addressOf(1)] });
    await client.clerk.put("k", "a");
    await tell(cluster, client);
  };
  return withNodes(run, { spares: 2, ...options, settings: { ...CALM, ...settings } });
}

export const rolesOf = async ({ members }: Pick<KvClient, "members">): Promise<string> =>
  (await members.list()).members.map(({ id, role }) => `${id} ${role}`).join(", ");
