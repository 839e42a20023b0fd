import { describe, expect, test } from "vitest";

import { RangeTree, type Range } from "../../../kvraft/store/range-tree.js";
import { SMALL } from "../../harness/runner/size.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { deleteStep, nodeStory, put, txn } from "./harness.js";
import { eachTurn, fill, keyOf, sizedTests } from "./load.shared.js";

describe("the range tree", () => {
  test("agrees with a list of ranges", () =>
    forSeeds(1, async ({ random }) => {
      const tree = new RangeTree<Range>();
      const ranges = new Set<Range>();
      for (let i = 0; i < 600; i++) {
        const start = random.int(0, 60);
        const range = { from: keyOf(start), to: keyOf(start + random.int(1, 4) ** 2) };
        const stored = tree.get(range);
        for (const set of [ranges, tree]) {
          if (stored === undefined) set.add(range);
          else set.delete(stored);
        }
        const key = keyOf(random.int(0, 80));
        const later = [...ranges].filter(({ to }) => key < to);
        const found = tree.containing(key);
        expect(found.filter((each) => later.includes(each) && each.from <= key)).toHaveLength(found.length);
        expect(found).toHaveLength(later.filter(({ from }) => from <= key).length);
        expect(tree.firstCovered(key)).toBe(later.map(({ from }) => (from < key ? key : from)).sort()[0]);
      }
    }));
});

describe("work in slices", () => {
  test(
    "answers a progress request between two revisions of the backlog",
    nodeStory(async (node) => {
      await node.watch(...Array.from({ length: 5000 }, () => ({ key: "busy" })));
      const client = await node.watch({ key: "k" });
      node.apply(put("busy"));
      client.requestProgress();
      await node.replica.pause();
      await node.replica.pause();
      node.apply(put("k"));
      await node.settle();
      expect(client.lines()).toEqual(["-1 @2 progress", "0 @3 put k@3"]);
    }),
  );

  test(
    "skips the keys of a bulk delete that are not watched",
    nodeStory(async (node) => {
      fill(node, 12_000);
      const client = await node.watch({ key: keyOf(7) }, { key: keyOf(9000), rangeEnd: keyOf(9002) }, { key: "z" });
      node.apply(txn(deleteStep("k/", "k0")));
      expect(await eachTurn(node, () => client.responses.length, 2)).toHaveLength(2);
      expect(client.lines()).toEqual(["0 @14 delete k/000007@14", "1 @14 delete k/009000@14 delete k/009001@14"]);
    }),
  );
});

describe("the memory budget", () => {
  test(
    "bounds the queue of a slow client, which catches up later",
    nodeStory(
      async (node) => {
        const slow = await node.watch({ key: "k" });
        const fast = await node.watch({ key: "k" });
        slow.credit = 1;
        for (let i = 0; i < 200; i++) {
          node.apply(put("k", "x".repeat(5000)));
          await node.settle();
        }
        expect(node.memory.bytes).toBeGreaterThan(200_000);
        expect(node.memory.bytes).toBeLessThan(251_000);
        slow.drain();
        await node.settle();
        const [seen, all] = [slow, fast].map((client) =>
          client.take().flatMap(({ events = [] }) => events.map(({ kv }) => kv.modRevision)),
        );
        expect([seen, all?.length, node.memory.bytes]).toEqual([all, 200, 0]);
      },
      { memoryBytes: 1e6 },
    ),
  );

  test(
    "bounds the backlog of revisions",
    nodeStory(
      async (node) => {
        const client = await node.watch({ key: "k" });
        for (let i = 0; i < 500; i++) node.apply(put("k", "x".repeat(1000)));
        expect(node.memory.bytes).toBeLessThan(251_000);
        await node.settle();
        expect(client.take().flatMap(({ events }) => events)).toHaveLength(500);
      },
      { memoryBytes: 1e6 },
    ),
  );

  test(
    "ends a watch as compacted at a revision that it cannot hold, and serves the others",
    nodeStory(
      async (node) => {
        fill(node, 5000);
        const client = await node.watch({ key: "k/", rangeEnd: "k0" }, { key: keyOf(4999) }, { key: "large" });
        node.apply(txn(deleteStep("k/", "k0")));
        await node.settle();
        node.apply(put("large", "x".repeat(300_000)));
        await node.settle();
        expect(client.lines().sort()).toEqual(["0 @0 canceled 8", "1 @7 delete k/004999@7", "2 @0 canceled 9"]);
      },
      { memoryBytes: 1e6 },
    ),
  );

  test(
    "pauses a client that sends requests and reads no responses",
    nodeStory(
      async (node) => {
        const client = await node.watch();
        client.credit = 1;
        let sent = 0;
        for (; !client.isPaused && sent < 10_000; await node.settle()) {
          for (let i = 0; i < 50; i++, sent++) client.create({ key: "b", rangeEnd: "a" });
        }
        expect([client.isPaused, node.memory.bytes < 400_000]).toEqual([true, true]);
        client.drain();
        await node.settle();
        expect([client.isPaused, client.take().length]).toEqual([false, sent]);
      },
      { memoryBytes: 1e6 },
    ),
  );
});

sizedTests(SMALL);
