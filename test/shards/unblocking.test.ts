// @module-tag slow

import { expect, test } from "vitest";

import { joinGroups, leaveGroups } from "../../shards/index.js";
import { ShardKind } from "../../shards/internal.js";
import { shardStory, type Tap } from "../harness/sim/shard-story.js";

const losesDrops: Tap = (_group, method, args, send) =>
  method.endsWith(".Request") && args[3][0]?.[0] === ShardKind.drop ? Promise.resolve(null) : send();

test(
  "a group that could not drop its frozen shards when it left drops them when it joins again",
  shardStory(
    async (scene) => {
      const controller = scene.controller();
      const statesInA = async () => new Set((await scene.leaderOf("a")).shards().map(({ state }) => state));
      const withB = joinGroups(await controller.query(), [{ name: "b", servers: ["b"] }]);
      await scene.controller(losesDrops).changeTo({ ...leaveGroups(withB, ["a"]), number: withB.number });
      await scene.controller(losesDrops).resume();
      expect(await statesInA()).toEqual(new Set(["frozen"]));
      expect((await controller.state()).leftovers).toEqual([]);
      // No shard moves back, so no install replaces a frozen copy.
      const config = await controller.query();
      const groups = [...config.groups, { name: "a", servers: ["a"] }];
      await controller.changeTo({ ...config, number: config.number + 1, groups });
      expect(await statesInA()).toEqual(new Set(["gone"]));
      expect((await controller.state()).leftovers).toEqual([]);
    },
    undefined,
    1,
  ),
);

test("a blocked move continues once its target has restarted with a higher limit", () => {
  let keys = 1;
  return shardStory(
    async (scene) => {
      const clerk = scene.clerk();
      for (const key of ["acme/1", "acme/2"]) await clerk.put(key, "v");
      await expect(scene.move("acme", "b")).rejects.toThrow("raise its maxKeys");
      keys = 2;
      scene.groups["b"]!.shutdownAll();
      scene.groups["b"]!.startAll();
      await scene.controller().resume();
      expect(await scene.shardIn("b", "acme")).toMatchObject({ state: "serving", keys: 2 });
      // The next seed starts with the low limit again.
      keys = 1;
    },
    (group) => (group === "b" ? { limits: { keys, valueBytes: Infinity, stateBytes: Infinity } } : {}),
    1,
  )();
});
