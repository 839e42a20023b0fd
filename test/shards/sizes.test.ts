import { expect, test } from "vitest";

import { decode } from "../../runtime/index.js";
import { KvStore, OpKind, rebasedSnapshot } from "../../kvraft/internal.js";
import { ChunkKind } from "../../kvraft/store/snapshots/store-snapshot.js";
import { NO_LIMITS } from "../../service/internal.js";
import { planAbandon } from "../../shards/abandon/plan.js";
import { firstConfig, joinGroups } from "../../shards/index.js";
import { sizesOf, type GroupReport, type ShardMapState } from "../../shards/internal.js";
import { shardStory } from "../harness/sim/shard-story.js";

function storeAt(rules: number): KvStore {
  const store = new KvStore();
  for (let i = 0; i < 10; i++) store.apply([OpKind.put, `k${i}`, new Uint8Array(10)], { rules, limits: NO_LIMITS });
  return store;
}

test("a mover of release 0.3.0 reads the sizes that its own groups count", () => {
  const [old, packed] = [3, 4].map(storeAt).map(({ bytes, heapBytes }) => ({ bytes, heapBytes }));
  expect(sizesOf(storeAt(4))).toEqual({ ...old, packed });
});

test(
  "a move checks the size that the target's cluster version counts",
  { tags: "slow" },
  shardStory(
    async (scene) => {
      const clerk = scene.clerk();
      for (let i = 0; i < 10; i++) await clerk.put(`acme/${i}`, new Uint8Array(10));
      await expect(scene.move("acme", "b")).rejects.toThrow("has 3760 bytes");
      await scene.move("acme", "c");
      expect(await scene.shardIn("c", "acme")).toMatchObject({ state: "serving", bytes: 1760 });
    },
    (name) => ({
      limits: { ...NO_LIMITS, ...(name !== "a" && { stateBytes: 3000 }) },
      ...(name === "b" && { maxClusterVersion: 3 }),
    }),
  ),
);

test("an abandon checks the heap that the target's cluster version counts", () => {
  const groups = ["lost", "b"].map((name) => ({ name, servers: [name] }));
  const placements = [{ shard: 0, epoch: 1, owner: groups[0], to: null }];
  const state = { config: joinGroups(firstConfig(2), groups), placements } as unknown as ShardMapState;
  const planAt = (clusterVersion: number) => {
    const report = { clusterVersion, freeHeapBytes: 1000, shards: [] } as unknown as GroupReport;
    return planAbandon(state, "lost", new Map([["b", report]]), new Map([[0, { keys: 10, ...sizesOf(storeAt(4)) }]]));
  };
  expect(() => planAt(3)).toThrow("no group has capacity");
  expect(planAt(4).fates).toMatchObject([{ kind: "refill", to: "b" }]);
});

test("pages are in no export, no refill and no snapshot below cluster version 4", () => {
  const hasPages = (chunks: Iterable<Uint8Array>): boolean =>
    Array.from(chunks, (chunk) => decode(chunk)[0]).includes(ChunkKind.itemPage);
  const store = storeAt(4);
  const forOthers = [store.snapshotWith(Infinity), rebasedSnapshot(store, 100, new Set()), storeAt(3).snapshot()];
  expect([store.snapshot(), ...forOthers].map(hasPages)).toEqual([true, false, false, false]);
});
