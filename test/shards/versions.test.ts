import { expect, test } from "vitest";

import { Internal } from "../../runtime/index.js";
import { CLUSTER_VERSION, TEST_CLUSTER_VERSION } from "../../service/internal.js";
import { shardStory } from "../harness/sim/shard-story.js";
import { withReports } from "./moves.js";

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
      expect((await scene.leaderOf("a")).versions.cluster).toBe(TEST_CLUSTER_VERSION);
      expect((await scene.leaderOf("b")).versions.cluster).toBe(CLUSTER_VERSION);
    },
    (group, me, runtime) =>
      group === "b" && me === 2
        ? {}
        : { runtime: { ...runtime, [Internal.newestClusterVersion]: TEST_CLUSTER_VERSION } },
  ),
);

test.each([
  ["owner", "a"],
  ["target", "b"],
])("a shard stays where it is if its %s runs 0.13.0 below cluster version 6", (_, held) =>
  shardStory(async (scene) => {
    await scene.clerk().put("key", "v");
    const tap = withReports(held, (report) => ({ ...report, clusterVersion: 5 }));
    await expect(scene.move("key", "b", tap)).rejects.toMatchObject({
      code: "VERSION_TOO_LOW",
      message: expect.stringContaining(`group ${held} runs at cluster version 5`),
    });
    expect(await scene.shardIn("a", "key")).toMatchObject({ state: "serving", epoch: 1 });
  })(),
);
