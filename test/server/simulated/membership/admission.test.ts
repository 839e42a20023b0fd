// @module-tag slow

import { expect, test } from "vitest";

import { findingsOf } from "../../../../server/monitoring/findings.js";
import { healthOf } from "../../../../server/monitoring/health.js";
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
