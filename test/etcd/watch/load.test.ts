// @module-tag slow

import { describe, expect, test } from "vitest";

import type { WatchCreateRequest } from "../../../etcd/messages.js";
import { OpKind } from "../../../kvraft/internal.js";
import { type Range, RangeTree } from "../../../kvraft/store/watches/range-tree.js";
import { byDepth } from "../../harness/runner/depth.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { ALL, Client, deleteStep, type Node, nodeStory, put, putStep, txn } from "./harness.js";

const keyOf = (i: number): string => `k/${String(i).padStart(6, "0")}`;

function fill(node: Node, count: number): void {
  for (let i = 0; i < count; i += 1000) {
    node.apply(txn(...Array.from({ length: 1000 }, (_, j) => putStep(keyOf(i + j)))));
  }
}

/** Lets the service finish, and returns the value of `measure` after each turn of the event loop. */
async function eachTurn(node: Node, measure: () => number, last: number): Promise<number[]> {
  const values = [measure()];
  while (values.at(-1) !== last && values.length < 10_000) {
    await new Promise<void>((resolve) => void node.runtime.clock.setTimeout(resolve, 0));
    values.push(measure());
  }
  expect(values.at(-1)).toBe(last);
  return values;
}

const largestStep = (values: number[]): number =>
  Math.max(...values.slice(1).map((value, i) => Math.abs(value - (values[i] as number))));

const many = byDepth(12_000, 100_000);

describe("the range tree", () => {
  test("visits few of the ranges that do not contain a key", () => {
    const tree = new RangeTree<Range>();
    for (let i = 0; i < many; i++) {
      tree.add({ from: keyOf(i), to: [`${keyOf(i)}\0`, keyOf(i + 1), keyOf(i + 3)][i % 3] as string });
    }
    for (const key of ["a", `${keyOf(many / 2)}x`, "z"]) {
      tree.steps = 0;
      tree.containing(key);
      tree.firstCovered(key);
      expect(tree.steps).toBeLessThan(3.6 * Math.log2(many));
    }
  });
});

describe("work in slices", () => {
  test(
    "creates, notifies and removes many watches",
    nodeStory(async (node) => {
      const client = new Client(node.service);
      for (let i = 0; i < many; i++) client.create(i % 2 === 0 ? { key: "k" } : { key: "a", rangeEnd: keyOf(i) });
      expect(client.isPaused).toBe(true);
      expect(largestStep(await eachTurn(node, () => node.service.size, many))).toBeLessThan(4500);
      expect([client.isPaused, client.take().length]).toEqual([false, many]);
      node.apply(put("k"));
      client.requestProgress();
      expect(largestStep(await eachTurn(node, () => client.responses.length, many + 1))).toBeLessThan(4500);
      expect(client.responses.at(-1)).toMatchObject({ watchId: -1, header: { revision: 2 } });
      client.stream.onClose();
      expect(largestStep(await eachTurn(node, () => node.service.size, 0))).toBeLessThan(4500);
    }),
  );

  test(
    "delivers a bulk delete in one response, when synced and from the history",
    nodeStory(async (node) => {
      fill(node, many);
      const client = await node.watch({ ...ALL, prevKv: true });
      node.apply(txn(deleteStep("k/", "k0")));
      const { history, revision } = node.store;
      expect((await eachTurn(node, () => client.responses.length, 1)).length).toBeGreaterThan(many / 4000);
      expect(client.take()[0]?.events).toHaveLength(many);
      client.create({ ...ALL, startRevision: revision });
      const turns = await eachTurn(node, () => client.responses.length, 2);
      // The history does not keep a revision of more than 65,536 changes.
      if (history.oldest > revision) return expect(client.lines()[1]).toBe(`1 @0 canceled ${revision + 1}`);
      expect(turns.length).toBeGreaterThan(many / 4000);
      expect(client.take()[1]?.events).toHaveLength(many);
    }),
  );
});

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
          if (stored === undefined) {
            set.add(range);
          } else {
            set.delete(stored);
          }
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

describe("beside a backlog", () => {
  const BULK = 100;
  const LOCK = "lock/a";
  /** With this little memory, each watch of the backlog needs several turns. */
  const SMALL_PAGES = { memoryBytes: 200_000 };
  /** Takes one response at a time, as on a slow link, and returns how many came before the first event of `watchId`. */
  async function responsesBefore(node: Node, client: Client, watchId: number): Promise<number> {
    client.take();
    const isWanted = (response: Client["responses"][number]) => response.watchId === watchId && !!response.events;
    for (let i = 0; i < 1000 && !client.responses.some(isWanted); i++, await node.settle()) client.drain(1);
    expect(client.responses.some(isWanted)).toBe(true);
    return client.responses.findIndex(isWanted);
  }
  /** Opens a stream whose watches have ten values of 10 KB to read from the history. */
  async function behind(node: Node, count = BULK): Promise<Client> {
    const client = await node.watch();
    client.credit = 1;
    for (let i = 0; i < count; i++) client.create({ key: "bulk", startRevision: 1 });
    await node.settle();
    client.drain(count - 1);
    await node.settle();
    return client;
  }
  function prepare(node: Node): void {
    node.apply([OpKind.grant, 0xa, 60_000]);
    node.apply(txn(putStep(LOCK, "", 0xa), putStep("quiet")));
    for (let i = 0; i < 10; i++) node.apply(put("bulk", "x".repeat(10_000)));
  }

  test.each<[string, Partial<WatchCreateRequest>, turnsTaken: number]>([
    ["a new lock waiter goes first", { key: LOCK, startRevision: 3 }, 0],
    ["a synced lock waiter goes first", { key: LOCK }, 0],
    ["a new quiet watch goes before the second turns", { key: "quiet", startRevision: 3 }, BULK],
    ["a synced quiet watch goes before the second turns", { key: "quiet" }, BULK],
  ])("%s", (_, request, turnsTaken) =>
    nodeStory(async (node) => {
      prepare(node);
      const client = await behind(node);
      client.drain(turnsTaken + 1);
      await node.settle();
      client.create({ ...request, watchId: 1000 });
      await node.settle();
      node.apply(txn(deleteStep(request.key!)));
      await node.settle();
      expect(await responsesBefore(node, client, 1000)).toBeLessThan(3);
    }, SMALL_PAGES)(),
  );

  test(
    "watches that keep falling behind do not starve it",
    nodeStory(async (node) => {
      prepare(node);
      const client = await behind(node, 2);
      client.drain(2);
      for (let i = 0; i < 3; i++) client.create({ key: "busy" });
      await node.settle();
      client.take();
      for (let i = 0; i < 20; i++, await node.settle()) {
        node.apply(put("busy", "x".repeat(200_000)));
        await node.settle();
        client.drain(3);
      }
      expect(client.lines().filter((line) => line.endsWith("put bulk@12"))).toHaveLength(2);
    }),
  );

  test(
    "a lock waiter does not wait for the streams of other clients",
    nodeStory(async (node) => {
      prepare(node);
      node.apply(txn(deleteStep(LOCK)));
      const others: Client[] = [];
      for (let i = 0; i < 20; i++) others.push(await behind(node, 30));
      for (const other of others) other.take();
      for (const other of others) other.drain();
      const client = new Client(node.service);
      client.create({ key: LOCK, startRevision: 3 });
      await eachTurn(node, () => client.responses.length, 2);
      expect(others.filter(({ responses }) => responses.length > 0).length).toBeLessThan(10);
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
