import { expect, test } from "vitest";

import { decode } from "../../runtime/index.js";
import { KvStore, OpKind, rebasedSnapshot } from "../../kvraft/internal.js";
import { ChunkKind } from "../../kvraft/store/snapshots/store-snapshot.js";
import { NO_LIMITS } from "../../service/internal.js";
import { planAbandon } from "../../shards/abandon/plan.js";
import { firstConfig, joinGroups } from "../../shards/index.js";
import { sizesOf, type GroupReport, type ShardMapState } from "../../shards/internal.js";

function storeAt(rules: number): KvStore {
  const store = new KvStore();
  for (let i = 0; i < 10; i++) store.apply([OpKind.put, `k${i}`, new Uint8Array(10)], { rules, limits: NO_LIMITS });
  return store;
}

test("a store from an old backup has the sizes that it will have in a group", () => {
  const { bytes, heapBytes } = storeAt(6);
  expect(sizesOf(storeAt(3))).toEqual({ bytes, heapBytes });
});

test("an abandon checks the heap of the target", () => {
  const groups = ["lost", "b"].map((name) => ({ name, servers: [name] }));
  const placements = [{ shard: 0, epoch: 1, owner: groups[0], to: null }];
  const state = { config: joinGroups(firstConfig(2), groups), placements } as unknown as ShardMapState;
  const size = { keys: 10, ...sizesOf(storeAt(3)) };
  const planWith = (freeHeapBytes: number) => {
    const report = { freeHeapBytes, shards: [] } as unknown as GroupReport;
    return planAbandon(state, "lost", new Map([["b", report]]), new Map([[0, { ...size, heapBytes: 1000 }]]));
  };
  expect(() => planWith(999)).toThrow("no group has capacity");
  expect(planWith(1000).fates).toMatchObject([{ kind: "refill", to: "b" }]);
});

test("pages are in no export, no refill and no snapshot below cluster version 4", () => {
  const hasPages = (chunks: Iterable<Uint8Array>): boolean =>
    Array.from(chunks, (chunk) => decode(chunk)[0]).includes(ChunkKind.itemPage);
  const store = storeAt(4);
  const forOthers = [store.snapshotWith(Infinity), rebasedSnapshot(store, 100, new Set()), storeAt(3).snapshot()];
  expect([store.snapshot(), ...forOthers].map(hasPages)).toEqual([true, false, false, false]);
});
