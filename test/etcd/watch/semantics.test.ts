import { describe, expect, test } from "vitest";

import { Confirmation } from "../../../etcd/confirmation.js";
import { etcdError } from "../../../etcd/errors.js";
import { FilterType } from "../../../etcd/messages.js";
import { Watches } from "../../../etcd/watch/index.js";
import { OpKind } from "../../../kvraft/internal.js";
import { Memory } from "../../../transport/index.js";
import { callOf, etcdStory } from "../../harness/sim/etcd-story.js";
import { ALL, Client, deleteStep, nodeStory, put, putStep, txn } from "./harness.js";

describe("a watch stream", () => {
  test(
    "numbers its watches from 0, skips the client's ids, and refuses bad requests",
    nodeStory(async (node) => {
      const client = await node.watch();
      for (const watchId of [1, 0, 0, 1, 2n ** 62n, -1]) client.create({ key: "a", watchId });
      client.create({ key: "b", rangeEnd: "b" });
      client.create({ key: "b", rangeEnd: "a" });
      client.stream.onRequest({ createRequest: null, cancelRequest: null, progressRequest: null });
      client.stream.onRequestsEnd();
      await node.settle();
      expect(client.lines()).toEqual([
        "1 @1 created",
        "0 @1 created",
        "2 @1 created",
        "-1 @1 created canceled mvcc: duplicate watch ID provided on the WatchStream",
        "4611686018427387904 @1 created",
        expect.stringContaining("-1 @1 created canceled kvraft: watch ID -1 is reserved"),
        ...Array<string>(2).fill("-1 @1 created canceled mvcc: watcher range is empty"),
      ]);
      expect(node.service.size).toBe(4);
    }),
  );

  test(
    "sends each watch one response per revision, with the keys of its range and its filters",
    nodeStory(async (node) => {
      const client = await node.watch(
        { key: "b" },
        { key: "a", rangeEnd: "c" },
        { key: "bb", rangeEnd: "\0" },
        { key: "" },

        { ...ALL, filters: [FilterType.noPut, 9] },
        { key: "c", filters: [FilterType.noDelete] },
      );
      node.apply(txn(putStep("c"), putStep("b"), putStep("\xff")));
      node.apply(txn(deleteStep("c"), putStep("\0")));
      await node.settle();
      expect(client.lines().sort()).toEqual([
        "0 @2 put b@2",
        "1 @2 put b@2",
        "2 @2 put c@2 put \xff@2",
        "2 @3 delete c@3",
        "3 @3 put \0@3",
        "4 @3 delete c@3",
        "5 @2 put c@2",
      ]);
    }),
  );

  test(
    "shows previous values, also of appends, alike when synced and from the history",
    nodeStory(async (node) => {
      const synced = await node.watch({ key: "k", prevKv: true });
      node.apply([OpKind.etcdGrant, 9, 60_000, ""]);
      node.apply(txn(putStep("k", "a", 9)));
      node.apply([OpKind.append, "k", "b"]);
      node.apply([OpKind.append, "k", "c"]);
      node.apply([OpKind.etcdRevoke, 9]);
      const late = new Client(node.service);
      late.create({ key: "k", prevKv: true, startRevision: 1 });
      await node.settle();
      const [a, ab, abc] = ["a", "ab", "abc"].map((value, i) => ({
        key: "k",
        value,
        createRevision: 2,
        modRevision: 2 + i,
        version: 1 + i,
        lease: 9,
      }));
      const events = [
        { type: 0, kv: a },
        { type: 0, kv: ab, prevKv: a },
        { type: 0, kv: abc, prevKv: ab },
        { type: 1, kv: { key: "k", modRevision: 5 }, prevKv: abc },
      ];
      expect(synced.take().map((response) => response.events)).toEqual(events.map((event) => [event]));
      expect(late.take().map((response) => response.events)).toEqual([undefined, events]);
    }),
  );

  test(
    "shares two event objects between all watches of a change",
    nodeStory(async (node) => {
      node.apply(put("k"));
      const ranges = [{ key: "k" }, ALL].flatMap((range) => [range, { ...range, prevKv: true }]);
      const clients = [await node.watch(...ranges), await node.watch(...ranges)];
      node.apply(put("k"));
      await node.settle();
      const events = clients.flatMap((client) => client.take().flatMap((response) => response.events));
      expect([events.length, new Set(events).size]).toEqual([8, 2]);
    }),
  );

  test(
    "cancels a watch, ignores an unknown id, and listens to the store only while it has watches",
    nodeStory(async (node) => {
      expect(node.store.hooks.listener).toBeUndefined();
      const client = await node.watch({ key: "a" });
      for (const id of [5, 0, 0]) client.cancel(id);
      await node.settle();
      node.apply(put("a"));
      await node.settle();
      expect([client.lines(), node.store.hooks.listener]).toEqual([["0 @1 canceled"], undefined]);
      (await node.watch({ key: "a" })).stream.onClose();
      await node.settle();
      expect([node.service.size, node.store.hooks.listener]).toEqual([0, undefined]);
    }),
  );

  test(
    "catches up 1,000 whole revisions at a time",
    { tags: "slow" },
    nodeStory(async (node) => {
      for (let i = 0; i < 2100; i++) node.apply(txn(putStep("a"), putStep("b"), putStep("c")));
      const client = new Client(node.service);
      client.create({ key: "a", rangeEnd: "c", startRevision: 2 });
      await node.settle();
      const sizes = client.take().map(({ events, header }) => `${events?.length ?? 0} @${header.revision}`);
      expect(sizes).toEqual(["0 @2101", "2000 @1001", "2000 @2001", "200 @2101"]);
    }),
  );

  test(
    "fragments a large response only if the watch asks for it",
    nodeStory(async (node) => {
      const synced = await node.watch({ ...ALL, fragment: true }, ALL);
      node.apply(
        txn(...["a", "b", "c"].map((key) => putStep(key, "x".repeat(700_000))), putStep("d", "x".repeat(2e6))),
      );
      await node.settle();
      const fragments = ["0 @2 fragment put a@2 put b@2", "0 @2 fragment put c@2", "0 @2 put d@2"];
      expect(synced.lines()).toEqual([...fragments, "1 @2 put a@2 put b@2 put c@2 put d@2"]);
      const late = new Client(node.service);
      late.create({ ...ALL, fragment: true, startRevision: 2 });
      await node.settle();
      expect(late.lines()).toEqual(["0 @2 created", ...fragments]);
    }),
  );

  test(
    "starts at the compaction mark, but not before it",
    nodeStory(async (node) => {
      for (let i = 0; i < 3; i++) node.apply(put("k"));
      node.apply([OpKind.compact, 4]);
      const client = await node.watch();
      for (const startRevision of [3, 4, -7]) client.create({ key: "k", startRevision });
      await node.settle();
      expect(client.lines().filter((line) => !line.endsWith("created"))).toEqual([
        "0 @0 canceled 4",
        "1 @4 put k@4",
        "2 @0 canceled 4",
      ]);
      expect(node.service.size).toBe(1);
    }),
  );

  test(
    "ends as compacted before the start of the bounded history",
    nodeStory(
      async (node) => {
        for (let i = 0; i < 50; i++) node.apply(put("k"));
        const client = await node.watch();
        const { oldest } = node.store.history;
        client.create({ key: "k", startRevision: oldest - 1 });
        await node.settle();
        expect(client.lines()).toEqual(["0 @51 created", `0 @0 canceled ${oldest}`]);
      },
      { historyBytes: 2000 },
    ),
  );

  test(
    "limits the number of watches in all streams, and counts long keys as several",
    nodeStory(
      async (node) => {
        const first = await node.watch({ key: "a" }, { key: "b".repeat(256) });
        const second = await node.watch();
        second.create({ key: "c" });
        await node.settle();
        first.cancel(0);
        second.create({ key: "c" });
        await node.settle();
        expect(second.lines()).toEqual([expect.stringContaining("its limit of 3 watches"), "0 @1 created"]);
      },
      { maxWatches: 3 },
    ),
  );

  test(
    "ends when the service closes",
    nodeStory(async (node) => {
      const client = await node.watch({ key: "a", progressNotify: true });
      node.apply(put("a"));
      node.service.close();
      await node.settle(6000);
      expect([client.error?.message, client.lines(), node.service.size]).toEqual(["etcdserver: server stopped", [], 0]);
      expect(() => new Client(node.service)).toThrow("server stopped");
    }),
  );

  test(
    "starts after the writes that its node has answered, also on a follower",
    etcdStory(async ({ replica, runtime }) => {
      for (const i of [0, 1, 2]) {
        const service = new Watches(replica(i), { memory: new Memory(1e6), maxWatches: 9 });
        const client = new Client(service);
        await replica(i).write(put("k"));
        client.create({ key: "k" });
        client.requestProgress();
        await runtime.clock.sleep(500);
        expect(client.lines()).toEqual([`0 @${2 + i} created`, `-1 @${2 + i} progress`]);
        service.close();
      }
    }),
  );
});

describe("progress", () => {
  test(
    "waits until no watch starts in the future",
    nodeStory(async (node) => {
      const client = await node.watch({ key: "k", startRevision: 4, progressNotify: true });
      client.requestProgress();
      node.apply(put("k"));
      await node.settle(6000);
      expect(client.lines()).toEqual([]);
      node.apply(put("k"));
      await node.settle(200);
      node.apply(put("k"));
      await node.settle();
      expect(client.lines()).toEqual(["-1 @3 progress", "0 @4 put k@4"]);
    }),
  );

  test(
    "follows the events of a watch that is catching up",
    nodeStory(async (node) => {
      node.apply(put("k"));
      node.apply(put("other"));
      const client = await node.watch();
      client.create({ key: "k", startRevision: 1 });
      client.requestProgress();
      client.requestProgress();
      await node.settle();
      expect(client.lines()).toEqual(["0 @3 created", "0 @3 put k@2", "-1 @3 progress", "-1 @3 progress"]);
    }),
  );

  test(
    "is sent every five seconds to the idle watches that have asked for it",
    nodeStory(async (node) => {
      const client = await node.watch(
        { key: "a", progressNotify: true },
        { key: "b", progressNotify: true },
        { key: "c" },
      );
      node.apply(put("a"));
      await node.settle(5000);
      expect(client.lines()).toEqual(["0 @2 put a@2", "1 @2 progress"]);
      await node.settle(5000);
      expect(client.lines()).toEqual(["0 @2 progress", "1 @2 progress"]);
    }),
  );

  test(
    "is not sent to an idle watch that is behind",
    nodeStory(async (node) => {
      node.apply(put("k"));
      const client = await node.watch();
      client.credit = 1;
      client.create({ key: "k", startRevision: 1, progressNotify: true });
      await node.settle(6000);
      client.drain();
      await node.settle();
      expect(client.lines()).toEqual(["0 @2 created", "0 @2 put k@2"]);
    }),
  );
});

describe("a snapshot", () => {
  test(
    "lets watches catch up from its history, or ends them",
    nodeStory(async (node) => {
      const client = await node.watch({ key: "k" }, { key: "k", startRevision: 9 });
      node.apply(put("k"));
      node.install([put("k"), put("k")]);
      node.apply(put("k"));
      await node.settle();
      expect(client.lines()).toEqual(["0 @2 put k@2", "0 @5 put k@3 put k@4 put k@5"]);
      node.install([put("k"), put("k")], 0);
      await node.settle();
      expect([client.lines(), node.service.size]).toEqual([["0 @0 canceled 8"], 1]);
    }),
  );

  test(
    "ends a paused scan of the old history at once, and the watch misses nothing",
    nodeStory(async (node) => {
      const key = "k";
      node.apply(put(key));
      const { history } = node.store;
      const changesFrom = history.changesFrom.bind(history);
      let isScanning = false;
      history.changesFrom = function* (...args) {
        node.server.access.endViews();
        node.restoring = node.runtime.clock.sleep(1100);
        const [change] = changesFrom(...args);
        try {
          for (isScanning = true; ;) yield change;
        } finally {
          isScanning = false;
        }
      };
      const client = await node.watch({ key, startRevision: 1 });
      await node.settle(1000);
      expect([node.server.access.isReadable, isScanning]).toEqual([false, false]);
      node.install([put(key)]);
      node.restoring = null;
      await node.settle(200);
      expect(client.lines()).toEqual(["0 @3 put k@2 put k@3"]);
    }),
  );

  test(
    "holds back lagging watches while it is being restored",
    nodeStory(async (node) => {
      node.apply(put("k"));
      const client = await node.watch();
      client.credit = 1;
      client.create({ key: "k", startRevision: 1 });
      await node.settle();
      node.restoring = node.runtime.clock.sleep(1100);
      client.drain();
      await node.settle(1000);
      expect(client.lines()).toEqual(["0 @2 created"]);
      node.restoring = null;
      await node.settle(200);
      expect(client.lines()).toEqual(["0 @2 put k@2"]);
    }),
  );
});

describe("rights", () => {
  const DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
  const callWith = (check: (right: string, key: string) => void) => callOf({ rights: { ...callOf().rights, check } });

  test(
    "are checked at creation, and again when a queued event leaves",
    nodeStory(async (node) => {
      const readable = new Set(["a", "b"]);
      const client = new Client(
        node.service,
        callWith((_right, key) => {
          if (!readable.has(key)) throw etcdError("permissionDenied");
        }),
      );
      client.credit = 3;
      for (const key of ["a", "b", "c"]) client.create({ key });
      await node.settle();
      for (const key of ["a", "a", "b"]) node.apply(put(key));
      await node.settle();
      readable.delete("a");
      client.drain();
      await node.settle();
      expect(client.lines().slice(2)).toEqual([
        `-1 @1 created canceled ${DENIED}`,
        `0 @0 canceled ${DENIED}`,
        "1 @4 put b@4",
      ]);
      expect(node.service.size).toBe(1);
    }),
  );

  test(
    "that the node is confirming hold the stream, which then goes on under the new rights",
    nodeStory(async (node) => {
      let isCurrent = true;
      const readable = new Set(["a", "b"]);
      const confirmation = new Confirmation(node.replica, { isCurrent: () => isCurrent });
      const call = callWith((_right, key) => {
        if (!readable.has(key)) throw etcdError("permissionDenied");
      });
      const login = { confirmation, check: () => {}, mayRead: () => true };
      const client = new Client(node.service, { ...call, rights: { ...call.rights, login } });
      for (const key of ["a", "b"]) client.create({ key });
      const other = await node.watch({ key: "b" });
      client.take();
      isCurrent = false;
      for (const key of ["a", "b"]) node.apply(put(key));
      client.create({ key: "b", startRevision: 1 });
      await node.settle(60_000);
      expect([client.lines(), client.error, other.lines()]).toEqual([[], undefined, ["0 @3 put b@3"]]);
      readable.delete("a");
      isCurrent = true;
      await node.settle(100);
      expect(client.lines()).toEqual([`0 @0 canceled ${DENIED}`, "1 @3 put b@3", "2 @3 created", "2 @3 put b@3"]);
    }),
  );
});

test(
  "a replica that has diverged compacts its watches before its rebuild, and an installed snapshot does not",
  nodeStory(async (node) => {
    const client = await node.watch(ALL, { key: "b" });
    node.server.access.endViews();
    node.install([put("a")]);
    await node.settle();
    expect(client.lines()).toEqual(["0 @2 put a@2"]);
    node.server.access.reportDivergence();
    node.restoring = new Promise(() => {});
    await node.settle();
    expect(client.lines()).toEqual(["0 @0 canceled 3", "1 @0 canceled 3"]);
    expect(node.service.size).toBe(0);
  }),
);
