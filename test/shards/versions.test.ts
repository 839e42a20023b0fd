// @module-tag slow

import { expect, test } from "vitest";

import { Internal } from "../../runtime/index.js";
import { CLUSTER_VERSION, TEST_CLUSTER_VERSION } from "../../service/internal.js";
import { shardStory } from "../harness/sim/shard-story.js";

test(
  "one older server holds its group's cluster version, and shards move to and from that group",
  shardStory(
    async (scene) => {
      const clerk = scene.clerk();
      for (const name of ["b", "a", "b"]) {
        await clerk.append("key", name);
        await scene.move("key", name);
      }
      expect(await clerk.get("key")).toBe("bab");
      await scene.runtime.clock.sleep(2000);
      expect((await scene.leaderOf("a")).replica.versions.cluster).toBe(TEST_CLUSTER_VERSION);
      expect((await scene.leaderOf("b")).replica.versions.cluster).toBe(CLUSTER_VERSION);
    },
    (group, me, runtime) =>
      group === "b" && me === 2
        ? {}
        : { runtime: { ...runtime, [Internal.newestClusterVersion]: TEST_CLUSTER_VERSION } },
  ),
);
