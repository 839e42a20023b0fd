import type { Clerk } from "../../../kvraft/index.js";
import type { GroupStatus, Logger } from "../../../server/index.js";
import { CLUSTER_VERSION } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { NodeCluster, type NodeClusterOptions } from "../../../tools/sweep/nodes/index.js";
import { SEED } from "../runner/depth.js";

/** Runs `tell` with three whole nodes in virtual time, none of which has started. */
export function withNodes(
  tell: (cluster: NodeCluster) => Promise<void>,
  { seed = SEED, limitMs = 600_000, ...options }: NodeClusterOptions & { seed?: number; limitMs?: number } = {},
): Promise<void> {
  return simulate({ seed, limitMs }, (runtime) => tell(new NodeCluster(runtime, options)));
}

/** A story about three nodes, of which `leader` leads and has taken a first write. */
export function nodeStory(
  tell: (cluster: NodeCluster, leader: number, clerk: Clerk) => Promise<void>,
): () => Promise<void> {
  return () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "a");
      await cluster.until(() => cluster.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
      await cluster.until(() => cluster.running.every((node) => node.status().clusterIdentity !== null));
      await tell(cluster, (await cluster.leader()).id, clerk);
    });
}

/** Starts a new cluster, whose node `id` fails as soon as all nodes have answered each other. */
export async function beginWithout(
  cluster: NodeCluster,
  id: number,
  start = (each: number): Promise<unknown> => cluster.start(each),
): Promise<void> {
  await Promise.all(cluster.ids.map((each) => start(each)));
  await cluster.until(() => cluster.running.every((node) => node.status().isAdmitted));
  cluster.crash(id);
}

/** Returns the status of a node's key/value group. */
export function kvOf(cluster: NodeCluster, id: number): GroupStatus {
  return cluster.node(id).status().groups["kv"] as GroupStatus;
}

/** A logger that keeps the texts of errors. */
export function listener(): { errors: string[]; logger: Logger } {
  const errors: string[] = [];
  const nothing = (): void => {};
  return {
    errors,
    logger: { debug: nothing, info: nothing, warn: nothing, error: (_, text) => void errors.push(text) },
  };
}

/** Writes a file to the disk of node `id`, durably. */
export async function writeFile(cluster: NodeCluster, id: number, path: string, bytes: Uint8Array): Promise<void> {
  const file = await cluster.machine(id).disk.mount().open(path, "create");
  await file.write(bytes, 0);
  await file.sync();
  await file.close();
}
