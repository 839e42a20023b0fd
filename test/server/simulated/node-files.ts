import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { kvOf } from "../../harness/sim/node-story.js";

export const directoryOf = (id: number, group = "kv"): string => `/data/node-${id}/${group}`;

export const logsIn = (cluster: NodeCluster, directory: string): string[] =>
  cluster
    .machine(Number(/node-(\d+)/.exec(directory)?.[1]))
    .disk.names(directory)
    .filter((name) => name.startsWith("wal-"))
    .toSorted();

/** Resolves once every running node has applied this revision. */
export async function settled(cluster: NodeCluster, revision: number): Promise<void> {
  await cluster.until(() => cluster.running.every(({ id }) => kvOf(cluster, id).store?.revision === revision));
}
