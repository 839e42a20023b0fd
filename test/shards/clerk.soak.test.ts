import { describe, expect, test } from "vitest";

import { joinGroups, leaveGroups } from "../../shards/index.js";
import { shardStory } from "../harness/sim/shard-story.js";

describe("the clerk of a sharded store", () => {
  test(
    "keeps pipelined appends exact and in order through joins and leaves on a lossy network",
    shardStory(async (scene) => {
      for (const group of Object.values(scene.groups)) group.network.reliable(false);
      const clerk = scene.clerk();
      const controller = scene.controller();
      const keys = ["k0", "k1", "k2", "k3"];
      const calls = [];
      let isMoving = true;
      const moving = (async () => {
        for (const name of ["b", "c"])
          await controller.changeTo(joinGroups(await controller.query(), [{ name, servers: [name] }]));
        for (const name of ["a", "b"]) await controller.changeTo(leaveGroups(await controller.query(), [name]));
        isMoving = false;
      })();
      let expected = "";
      for (let i = 0; i === 0 || (await scene.runtime.clock.sleep(20).then(() => isMoving)); i++) {
        expected += `${i},`;
        for (const key of keys) calls.push(clerk.append(key, `${i},`));
      }
      await Promise.all([moving, ...calls]);
      for (const key of keys) expect(await clerk.get(key)).toBe(expected);
      expect((await scene.leaderOf("c")).status().keys).toBe(keys.length);
    }),
  );

  test(
    "runs transactions, lists and locks within a folder, and its tokens and revisions keep rising through a move",
    shardStory(async (scene) => {
      const clerk = scene.clerk();
      const other = scene.clerk();
      await clerk.put("acme/a", "1");
      const lock = await clerk.lock("acme/billing");
      const waiting = other.lock("acme/billing");
      const before = await clerk.list("acme/");
      await scene.move("acme", "b");
      await clerk.transaction(async (tx) => tx.put("acme/b", await tx.get("acme/a")));
      const after = await clerk.list("acme/");
      expect(after.entries.map(({ value }) => value)).toEqual(["1", "1"]);
      expect(after.revision).toBeGreaterThan(before.revision);
      await scene.runtime.clock.sleep(25_000);
      expect(lock.signal.aborted).toBe(false);
      await lock.release();
      expect((await waiting).token).toBeGreaterThan(lock.token);
    }),
  );

  test(
    "reports each change once to a watch that was behind during the move",
    shardStory(async (scene) => {
      let isCut = false;
      const watcher = scene.clerk((_group, _method, _args, send) => send().then((reply) => (isCut ? null : reply)));
      const writer = scene.clerk();
      const seen = [];
      void (async () => {
        for await (const { changes } of watcher.watch("acme/", { from: 1 })) seen.push(changes[0].entry.value.trim());
      })();
      for (let i = 0; i < 90; i++) {
        // The history of this time exceeds what the group's own snapshots keep.
        isCut = i >= 5 && i < 80;
        await writer.put("acme/x", `${i}`.padEnd(500));
        if (i === 70 || i === 85) await scene.move("acme", i === 70 ? "b" : "c");
        await scene.runtime.clock.sleep(5);
      }
      await scene.runtime.clock.sleep(2000);
      expect(seen).toEqual(Array.from({ length: 90 }, (_, i) => `${i}`));
    }),
  );
});
