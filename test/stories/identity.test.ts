import { expect, test } from "vitest";

import { kvOf, nodeStory } from "../harness/sim/node-story.js";
import { refuseBoth, replaceTwo } from "./identity.shared.js";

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

test(
  "nodes that know each other can elect a leader after a restart with one of them down",
  nodeStory(async (cluster, _, clerk) => {
    for (const id of cluster.ids) cluster.crash(id, true);
    // One of them stays away.
    for (const id of [1, 2]) await cluster.start(id);
    expect(await clerk.get("k")).toBe("a");
  }),
);
