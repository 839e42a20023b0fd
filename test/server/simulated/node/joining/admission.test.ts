// @module-tag slow

import { expect, test } from "vitest";

import { findingsOf } from "../../../../../server/health/findings.js";
import { healthOf } from "../../../../../server/health/health.js";
import { overviewOf } from "../../../../../server/health/member-overview.js";
import { verdictOf } from "../../../../../server/health/verdict.js";
import { kvOf, nodeStory, withNodes } from "../../../../harness/sim/node-story.js";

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

test("replaceLostData gives such a node a full copy once a majority of the others is up", () =>
  withNodes(async (cluster) => {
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
  }));

test.for([false, true])("a new cluster begins once all founders answer (replaceLostData: %s)", (replaceLostData) =>
  withNodes(async (cluster) => {
    const lines: string[] = [];
    const keep = (_: object, text: string) => void lines.push(text);
    const logger = { debug: keep, info: keep, warn: keep, error: keep };
    const first = await cluster.start(1, { replaceLostData, logger });
    const client = cluster.connect();
    await expect(client.clerk.get("k", { timeoutMs: 5000 })).rejects.toThrow("no answer from node 2, 3");
    await cluster.start(2, { replaceLostData });
    await cluster.runtime.clock.sleep(60_000);

    const missing = /a new cluster begins only once all its nodes have answered, and there is no answer from node 3/;
    expect(first.status()).toMatchObject({ isAdmitted: false, awaitedFounders: [3], groups: { kv: { term: 0 } } });
    expect(lines.filter((line) => missing.test(line))).toHaveLength(1);
    for (const { clerk } of [client, first]) {
      await expect(clerk.get("k", { timeoutMs: 5000 })).rejects.toThrow(missing);
    }
    expect(findingsOf(healthOf(await client.status()))).toMatchObject([
      { text: expect.stringMatching(missing), advice: expect.stringMatching(/^start every node/) },
      { node: 3 },
    ]);

    await cluster.start(3, { replaceLostData });
    await client.clerk.put("k", "v");
    await cluster.until(() => cluster.running.every((node) => node.status().isAdmitted));
    expect(first.status().awaitedFounders).toBeUndefined();
  }),
);

test(
  "two nodes on empty disks serve nothing while the third is down, and all data return with their disks",
  nodeStory(async (cluster) => {
    for (const id of cluster.ids) cluster.crash(id);
    for (const id of [2, 3]) await cluster.start(id, { dataDir: "/unmounted" });
    const { clerk } = cluster.connect();
    await expect(clerk.get("k", { timeoutMs: 60_000 })).rejects.toThrow("no answer from node 1");
    await expect(clerk.put("other", "b", { timeoutMs: 5000 })).rejects.toMatchObject({ code: "TIMEOUT" });

    for (const id of [2, 3]) cluster.crash(id);
    for (const id of [2, 3]) await cluster.start(id);
    expect(await clerk.get("k")).toBe("a");
  }),
);

test("a cluster begins without the node that comes later, as the advice says", () =>
  withNodes(async (cluster) => {
    for (const id of [1, 2]) await cluster.start(id);
    await cluster.until(() => cluster.node(1).status().awaitedFounders?.join() === "3");
    const [{ advice }] = findingsOf(healthOf(await cluster.connect().status()));
    expect(advice).toContain("leave the missing nodes out, start on new data directories");

    for (const id of [1, 2]) cluster.crash(id);
    const nodes = [1, 2].map((id) => cluster.addressOf(id));
    for (const id of [1, 2]) await cluster.start(id, { nodes, dataDir: "/new" });
    const client = cluster.connect({ nodes });
    await client.clerk.put("k", "v", { timeoutMs: 20_000 });
    await cluster.start(3, { join: true });
    await client.members.add(cluster.addressOf(3));
    expect((await client.members.list()).failuresTolerated).toBe(1);
  }));

test.for([false, true])(
  "a first start with join is told to drop that setting (replaceLostData: %s)",
  (replaceLostData) =>
    withNodes(async (cluster) => {
      for (const id of cluster.ids) await cluster.start(id, { join: true, replaceLostData });
      await cluster.runtime.clock.sleep(5000);
      const health = healthOf(await cluster.connect().status());
      expect(findingsOf(health)).toMatchObject([
        { advice: expect.stringMatching(/first start.* without join .*KVRAFT_JOIN/) },
      ]);
      expect(verdictOf(overviewOf(health))).toBe("the cluster has not begun");

      for (const id of cluster.ids) cluster.crash(id);
      for (const id of cluster.ids) await cluster.start(id, { replaceLostData });
      await cluster.connect().clerk.put("k", "v", { timeoutMs: 20_000 });
    }),
);

test(
  "a node that waits to join a cluster that is down is not told to begin one",
  nodeStory(async (cluster) => {
    for (const id of cluster.ids) cluster.crash(id);
    await cluster.start(3, { dataDir: "/new", join: true });
    await cluster.runtime.clock.sleep(5000);
    const samples = await cluster.connect().status();
    for (const asked of [samples, samples.filter(({ id }) => id === 3)]) {
      expect(JSON.stringify(findingsOf(healthOf(asked)))).not.toContain("without join");
    }
  }),
);
