// @module-tag slow

import { expect, test } from "vitest";

import { Internal } from "../../runtime/index.js";
import { CLUSTER_VERSION, TEST_CLUSTER_VERSION } from "../../service/internal.js";
import { InstallAt, ShardKind } from "../../shards/protocol.js";
import { shardStory, type ShardScene } from "../harness/sim/shard-story.js";
import { recordMovesAsFreezeFirst, withReports } from "./moves.js";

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

/** Ends a mover once it has frozen the shard of "key", which is on its way to group "b". */
async function leaveFrozen(scene: ShardScene): Promise<void> {
  await scene.clerk().put("key", "v");
  await scene.propose("key", "b");
  const stop = new AbortController();
  const onEvent = ({ step }) => void (step === "frozen" && stop.abort());
  await expect(scene.controller().resume({ signal: stop.signal, onEvent })).rejects.toMatchObject({ code: "ABORTED" });
  expect(await scene.shardIn("a", "key")).toMatchObject({ state: "frozen" });
}

test(
  "a live move is cancelled if its frozen owner runs below cluster version 6",
  shardStory(async (scene) => {
    await leaveFrozen(scene);
    const tap = withReports("a", (report) => ({ ...report, clusterVersion: 3 }));
    await expect(scene.controller(tap).resume()).rejects.toMatchObject({ code: "VERSION_TOO_LOW" });
    expect(await scene.shardIn("a", "key")).toMatchObject({ state: "serving" });
  }),
);

test(
  "a move that freezes first finishes if its target runs at cluster version 2",
  shardStory(
    async (scene) => {
      recordMovesAsFreezeFirst();
      await leaveFrozen(scene);
      const tap = withReports("b", (report) => ({ ...report, clusterVersion: 2 }));
      const lengths = new Set<number>();
      const controller = scene.controller((group, method, args, send) => {
        for (const command of args.flat().filter((each) => each?.[0] === ShardKind.install)) {
          lengths.add(command.length);
        }
        return tap(group, method, args, send);
      });
      await controller.resume();
      expect(await scene.shardIn("b", "key")).toMatchObject({ state: "serving" });
      expect([...lengths]).toEqual([InstallAt.checksum]);
    },
    undefined,
    1,
  ),
);
