import { expect, test } from "vitest";

import { kvOf, nodeStory } from "../../harness/sim/node-story.js";

test(
  "a leader that is cut off is replaced, and follows when it is back",
  nodeStory(async (cluster, leader, clerk) => {
    cluster.isolate(leader);
    // The client still reaches it, and must find the next one.
    await clerk.append("k", "b");
    const next = await cluster.leader(
      "kv",
      cluster.ids.filter((id) => id !== leader),
    );
    await cluster.until(() => kvOf(cluster, leader).role !== "leader");
    cluster.rejoin(leader);
    await cluster.until(() => kvOf(cluster, leader).store!.revision === 2);
    expect(await cluster.leader()).toBe(next);
  }),
);

test(
  "a failed disk stops the node's group, and the others go on",
  nodeStory(async (cluster, leader, clerk) => {
    cluster.machine(leader).disk.faults.writeErrorRate = 1;
    await clerk.append("k", "b");
    await cluster.until(() => cluster.failures.length > 0);
    const error = { code: "STORAGE_FAILED", cause: { code: "DISK_FAILED" } };
    expect(cluster.failures).toMatchObject([{ id: leader, group: "kv", error }]);
    expect(kvOf(cluster, leader).failure).toMatch(/its storage failed.*EIO/);
    // The same holds for that node's own client.
    expect(await cluster.node(leader).clerk.get("k")).toBe("ab");
  }),
);
