// @module-tag slow

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { Clerks } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { ShardController } from "../../shards/index.js";
import { createMap, firstConfig, GroupStore, joinGroups, makeMapClerk, makeRouter } from "../../shards/internal.js";
import { shardStory } from "../harness/sim/shard-story.js";
import { latch } from "./moves.js";

describe("the first call of a clerk", () => {
  test(
    "may be a scan of all shards",
    shardStory(async (scene) => {
      const writer = scene.clerk();
      const keys = ["a/1", "b/1", "c/1", "d/1"];
      for (const key of keys) await writer.put(key, "v");
      const found = [];
      for await (const { key } of scene.clerk().scan("")) found.push(key);
      expect(found).toEqual(keys);
    }),
  );

  test(
    "fails alone if `shardOf` throws, as later calls do",
    shardStory(async (scene) => {
      const error = new Error("no shard for this folder");
      const shardOf = (folder) => {
        if (folder === "bad") throw error;
        return 0;
      };
      const clerk = scene.clerk(undefined, { shardOf });
      const callAll = () => Promise.allSettled([clerk.put("bad/1", "v"), clerk.get("bad/1"), clerk.put("a/1", "v")]);
      const outcomes = [{ reason: error }, { reason: error }, { status: "fulfilled" }];
      expect(await callAll()).toMatchObject(outcomes);
      expect(await callAll()).toMatchObject(outcomes);
      await clerk.close({ timeoutMs: 1000 });
    }),
  );

  test(
    "is redirected by a leader that takes it before it has applied the creation of the map",
    shardStory(async (scene) => {
      const { runtime } = scene;
      const holder = scene.groups["b"]!;
      const owner = scene.groups["c"]!;
      const endsOf = ({ name }: { name: string }) => (name === "b" ? holder : owner).clientEnds();
      const options = { runtime, endsOf, map: makeMapClerk(holder.clientEnds(), { runtime }) };
      // Each write is held back until the leader has proposed the map, but has not applied it.
      const { raft } = await scene.leaderOf("b");
      const requests: (() => void)[] = [];
      const held = (ends: ClientEnd[]) =>
        ends.map((end): ClientEnd => ({
          call: async (method, args) => {
            if (method.endsWith(".Request") && requests.length < 2) {
              await new Promise<void>((resolve) => requests.push(resolve));
            }
            return end.call(method, args);
          },
        }));
      const clerk = new Clerks(held(holder.clientEnds()), { runtime }, () => makeRouter(options)).make();
      const writing = clerk.put("acme/a", "1");
      while (requests.length < 1) await runtime.clock.sleep(10);
      const creating = createMap(
        { name: "b", servers: ["b"] },
        { runtime, endsOf: () => held(holder.clientEnds()) },
        {},
      );
      while (requests.length < 2) await runtime.clock.sleep(10);
      const { lastIndex } = raft.status();
      for (const release of requests.toReversed()) release();
      await creating;
      expect(raft.status().lastIndex).toBeGreaterThan(lastIndex + 1);
      const controller = new ShardController(options);
      await controller.init(joinGroups(firstConfig(2), [{ name: "c", servers: ["c"] }]));
      await Promise.all([writing, controller.resume()]);
      expect(await clerk.get("acme/a")).toBe("1");
    }),
  );

  test(
    "is redirected by a leader that is still restoring the snapshot with the map",
    shardStory(async (scene) => {
      const { runtime } = scene;
      const holder = scene.groups["b"]!;
      const group = { name: "b", servers: ["b"] };
      const endsOf = () => holder.clientEnds();
      const options = { runtime, endsOf, map: makeMapClerk(endsOf(), { runtime }) };
      await createMap(group, { runtime, endsOf }, {});
      const controller = new ShardController(options);
      await controller.init(joinGroups(firstConfig(1), [group]));
      await controller.resume();
      const newClerk = () => new Clerks(endsOf(), { runtime }, () => makeRouter(options)).make();

      const restored = latch();
      const { restore } = GroupStore.prototype;
      const spy = vi.spyOn(GroupStore.prototype, "restore").mockImplementationOnce(async function (
        this: GroupStore,
        chunks,
      ) {
        const all = [...chunks];
        this.beginRestore();
        await restored.promise;
        await restore.call(this, all);
      });
      onTestFinished(() => spy.mockRestore());

      // A follower misses some writes, gets a snapshot instead, and becomes the leader during its restore.
      await runtime.clock.sleep(500);
      const late = ((await holder.leader()) + 1) % 3;
      holder.connect(late, false);
      const writer = newClerk();
      for (let i = 0; i < 10; i++) await writer.put("acme/a", "x".repeat(1000));
      holder.connect(late, true);
      while (!holder.node(late).replica.rsm.isRestoring) await runtime.clock.sleep(10);
      await runtime.clock.sleep(500);
      await holder.node(await holder.leader()).raft.transferLeadership(late);

      runtime.clock.setTimeout(restored.resolve, 500);
      expect(await newClerk().get("acme/a")).toHaveLength(1000);
    }),
  );
});
