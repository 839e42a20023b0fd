// @module-tag slow

import { expect, test } from "vitest";

import { kvOf, nodeStory, withNodes } from "../../../harness/sim/node-story.js";

const FAILURES = ["kv", "users"].map((group) => ({ id: 2, group, error: { code: "DATA_LOST" } }));

test(
  "a node that has lost its directory is refused, names the peer that knew it, and persists the refusal",
  nodeStory(async (cluster) => {
    cluster.crash(2, true);
    const wiped = await cluster.start(2, { dataDir: "/new" });
    await cluster.until(() => cluster.failures.length > 0);
    expect(cluster.failures).toMatchObject(FAILURES);
    expect(wiped.status()).toMatchObject({ isAdmitted: false, groups: { kv: { term: 0, lastIndex: 0 } } });
    // The refusal holds even while the nodes that knew it are down.
    for (const id of cluster.ids) cluster.crash(id);
    cluster.failures.length = 0;
    await cluster.start(2, { dataDir: "/new" });
    await cluster.until(() => cluster.failures.length > 0);
    expect(cluster.failures).toMatchObject(FAILURES);
  }),
);

test("at cluster version 1, replaceLostData gives such a node a full copy while all other nodes are up", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "a");
      const leader = (await cluster.leader()).id;
      const lost = 1 + (leader % 3);
      const away = 6 - leader - lost;
      cluster.crash(lost, true);
      cluster.crash(away);
      // Node `away` may hold the only copy of what node `lost` had acknowledged.
      const wiped = await cluster.start(lost, { dataDir: "/new", replaceLostData: true });
      await cluster.runtime.clock.sleep(60_000);
      expect(wiped.status()).toMatchObject({ isAdmitted: false, groups: { kv: { term: 0, lastIndex: 0 } } });
      await cluster.start(away);
      await cluster.until(() => wiped.status().isAdmitted && kvOf(cluster, lost).store!.revision === 1);
      // The node is a full member again: it forms a majority with one other node.
      cluster.crash(leader);
      await clerk.append("k", "b");
      expect(await clerk.get("k")).toBe("ab");
      expect(cluster.failures).toEqual([]);
      cluster.crash(lost);
      await expect(cluster.start(lost, { dataDir: "/new", replaceLostData: true })).rejects.toThrow(
        /nothing is missing/,
      );
    },
    { settings: { maxClusterVersion: 1 } },
  ));

test("a new cluster starts with two nodes once the third counts as absent, and the third joins later", () =>
  withNodes(async (cluster) => {
    const { clock } = cluster.runtime;
    const first = await cluster.start(1);
    const { clerk } = cluster.connect();
    const write = clerk.put("k", "v");
    await clock.sleep(60_000);
    expect(first.status()).toMatchObject({ isAdmitted: false, groups: { kv: { term: 0 } } });
    const second = await cluster.start(2);
    const begun = clock.now();
    await write;
    expect(clock.now() - begun).toBeGreaterThan(1000);
    expect(clock.now() - begun).toBeLessThan(4000);
    const third = await cluster.start(3);
    await cluster.until(() => kvOf(cluster, 3).store!.revision === 1);
    expect([first, second, third].map((node) => node.status().isAdmitted)).toEqual([true, true, true]);
  }));
