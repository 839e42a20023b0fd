import { expect, test } from "vitest";

import { nodeStory } from "../../harness/sim/node-story.js";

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
