import { describe, expect, test } from "vitest";

import { kvOf, listener, withNodes } from "../../harness/sim/node-story.js";

const engines = ["raft", "paxos"] as const;
const BYTES_PER_MS = 1000;

describe.each(engines)("a slow disk does not count as hanging (%s)", (engine) => {
  const MB = 1 << 20;

  test.each([true, false])("large values that take seconds, written and synced in one operation: %s", async (at) => {
    const { errors, logger } = listener();
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const leader = await cluster.leader();
        const { term } = kvOf(cluster, leader.id);
        const begun = cluster.runtime.clock.now();
        // These writes keep every disk busy for six election timeouts.
        await leader.clerk.put("k", "".padEnd(6 * MB));
        expect(cluster.runtime.clock.now() - begun).toBeGreaterThan(6000);
        expect(cluster.ids.map((id) => kvOf(cluster, id).term)).toEqual([term, term, term]);
        expect(errors).toEqual([]);
      },
      { settings: { engine, logger }, disk: { syncMs: [1, 5], bytesPerMs: BYTES_PER_MS, writesSynced: at } },
    );
  });
});
