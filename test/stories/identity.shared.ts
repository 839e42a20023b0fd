import { expect } from "vitest";

import type { KvraftError } from "../../runtime/index.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";

/** Nodes 2 and 3 stop, in each of their groups, because their data are not those that node 1 knows. */
export async function refuseBoth(cluster: NodeCluster): Promise<void> {
  const { failures } = cluster;
  await cluster.until(() => new Set(failures.map(({ id }) => id)).size === 2);
  expect(failures.map(({ error }) => (error as KvraftError).code)).toEqual(failures.map(() => "DATA_LOST"));
  expect(failures.map(({ id }) => id)).not.toContain(1);
}

/** Nodes 2 and 3 start with empty directories, as machines that were put in place of those that had their names. */
export async function replaceTwo(cluster: NodeCluster): Promise<void> {
  for (const id of [2, 3]) if (cluster.machine(id).isOn) cluster.crash(id);
  await Promise.all([2, 3].map((id) => cluster.start(id, { dataDir: "/new" })));
}
