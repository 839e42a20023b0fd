import { expect, test } from "vitest";

import type { KvraftError } from "../../runtime/index.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { beginWithMajority } from "../harness/old-founders.js";
import { seedsOf } from "../harness/runner/depth.js";
import { kvOf, nodeStory, withNodes } from "../harness/sim/node-story.js";

/** Nodes 2 and 3 stop, in each of their groups, because their data are not those that node 1 knows. */
async function refuseBoth(cluster: NodeCluster): Promise<void> {
  const { failures } = cluster;
  await cluster.until(() => new Set(failures.map(({ id }) => id)).size === 2);
  expect(failures.map(({ error }) => (error as KvraftError).code)).toEqual(failures.map(() => "DATA_LOST"));
  expect(failures.map(({ id }) => id)).not.toContain(1);
}

/** Nodes 2 and 3 start with empty directories, as machines that were put in place of those that had their names. */
async function replaceTwo(cluster: NodeCluster): Promise<void> {
  for (const id of [2, 3]) if (cluster.machine(id).isOn) cluster.crash(id);
  await Promise.all([2, 3].map((id) => cluster.start(id, { dataDir: "/new" })));
}

test(
  "nodes that know each other can elect a leader after a restart with one of them down",
  nodeStory(async (cluster, _, clerk) => {
    for (const id of cluster.ids) cluster.crash(id, true);
    // One of them stays away.
    for (const id of [1, 2]) await cluster.start(id);
    expect(await clerk.get("k")).toBe("a");
  }),
);

test(
  "two empty replacements do not continue as a new cluster when the third server returns",
  { tags: "slow" },
  async () => {
    // Either a heartbeat or the identity check may arrive first.
    for (const seed of seedsOf(10)) {
      await withNodes(
        async (cluster) => {
          await cluster.startAll();
          await cluster.connect().clerk.put("k", "old");
          await cluster.until(() => kvOf(cluster, 1).store!.revision === 1);
          const { term, lastIndex, lastTerm } = kvOf(cluster, 1);
          // While node 1 is away, nodes 2 and 3 are replaced: to each other they are as new as at the first start.
          for (const id of cluster.ids) cluster.crash(id);
          for (const id of [2, 3]) cluster.machine(id).disk.lose(`/data/node-${id}`);
          await beginWithMajority(cluster, [2, 3]);
          // Under an older release they have formed a cluster, in the same term, and longer logs win elections.
          const { clerk } = cluster.connect();
          for (let i = 0; i < 5; i++) await clerk.append("k", "new");
          expect(kvOf(cluster, 2).term).toBeGreaterThanOrEqual(term);
          // Node 1 comes back, and remembers their former identities.
          const survivor = await cluster.start(1);
          const leaders: (number | null)[] = [];
          survivor.on("leader", ({ leader }) => leaders.push(leader));
          // Both stop rather than mix two histories.
          await refuseBoth(cluster);
          // It has followed neither, and is as it was.
          await cluster.runtime.clock.sleep(5000);
          expect(leaders.filter((leader) => leader !== null)).toEqual([]);
          expect(kvOf(cluster, 1)).toMatchObject({ lastIndex, lastTerm, failure: null });
        },
        { seed },
      );
    }
  },
);

test(
  "two of three servers that are replaced by empty ones do not roll back what the third has",
  { tags: "slow" },
  nodeStory(async (cluster, _, clerk) => {
    // Three nodes have taken a write, and node 1 has applied it.
    await cluster.until(() => kvOf(cluster, 1).store!.revision === 1);
    // Nodes 2 and 3 come back empty: together they are a majority, and would elect each other.
    await replaceTwo(cluster);
    // Node 1 knows both with other data, so neither takes part in anything.
    await refuseBoth(cluster);
    // There is no leader, so nothing can be written; what was there is still on node 1.
    const write = clerk.put("k", "rolled back", { timeoutMs: 60_000 });
    await expect(write).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(kvOf(cluster, 1).store).toMatchObject({ keys: 1, revision: 1 });
  }),
);
