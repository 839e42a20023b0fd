import { expect, test } from "vitest";

import { nodeStory } from "../harness/sim/node-story.js";

test(
  "nodes that know each other can elect a leader after a restart with one of them down",
  nodeStory(async (cluster, _, clerk) => {
    for (const id of cluster.ids) cluster.crash(id, true);
    // One of them stays away.
    for (const id of [1, 2]) await cluster.start(id);
    expect(await clerk.get("k")).toBe("a");
  }),
);
