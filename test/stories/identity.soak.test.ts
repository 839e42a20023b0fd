import { expect, test } from "vitest";

import { kvOf, nodeStory, withNodes } from "../harness/sim/node-story.js";
import { refuseBoth, replaceTwo } from "./identity.shared.js";

test("two empty replacements do not continue as a new cluster when the third server returns", async () => {
  // Either a heartbeat or the identity check may arrive first.
  for (let seed = 1; seed <= 10; seed++) {
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        await cluster.connect().clerk.put("k", "old");
        await cluster.until(() => kvOf(cluster, 1).store!.revision === 1);
        const { term, lastIndex, lastTerm } = kvOf(cluster, 1);
        // While node 1 is away, nodes 2 and 3 are replaced: to each other they are as new as at the first start.
        cluster.crash(1);
        await replaceTwo(cluster);
        // They form a cluster, in the same term, and longer logs win elections.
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
});

test(
  "two of three servers that are replaced by empty ones do not roll back what the third has",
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
