import { expect, test } from "vitest";

import { kvOf, withNodes } from "../harness/sim/node-story.js";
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
