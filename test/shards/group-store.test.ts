import { describe, expect, test } from "vitest";

import { KvStore, OpKind, Refused } from "../../kvraft/internal.js";
import { NO_LIMITS } from "../../service/internal.js";
import { folderOf, shardOf } from "../../shards/index.js";
import { GroupStore, MAP_SHARD, ShardKind } from "../../shards/internal.js";
import { isShardCommand, isShardQuery } from "../../shards/protocol.js";
import { emptySnapshot, Export } from "../../shards/server/transfer.js";
import { SHARDS, shardStory } from "../harness/sim/shard-story.js";

const ME = ["store", "a"];
const copies = (chunks: Iterable<Uint8Array>) => Array.from(chunks, (chunk) => Uint8Array.from(chunk));
const streamOf = (chunks: Iterable<Uint8Array>) => new Export("", chunks).read(0, 1 << 30)[1];

/** A group with two empty shards. The first letter of a key is its shard. */
function groupWith(limits = {}) {
  const group = new GroupStore(Infinity, undefined, (folder) => Number(folder[0]));
  const apply = (op) => group.apply(op, { rules: 2, limits: { ...NO_LIMITS, ...limits } });
  const install = (shard, epoch, bytes, { attempt = 1, source = "x", offset = 0, isLast = true } = {}) =>
    apply([ShardKind.install, ME, shard, epoch, attempt, source, offset, bytes, isLast]);
  apply([ShardKind.enroll, ME, 3, ""]);
  for (const shard of [0, 1]) install(shard, 1, streamOf(emptySnapshot(0)));
  const write = (op, epoch = 1) => apply([ShardKind.routed, Number(op[1][0]), epoch, op]);
  return { group, apply, install, write };
}

function streamWith(value: string) {
  const store = new KvStore();
  store.apply([OpKind.put, "2/k", value], { rules: 2, limits: NO_LIMITS });
  return streamOf(store.snapshot());
}

describe("the state machine of a group with shards", () => {
  test("has the snapshot of a plain store until it is enrolled", () => {
    const stores = [new KvStore(), new GroupStore()];
    for (const store of stores) store.apply([OpKind.put, "k", "v"], { rules: 1, limits: NO_LIMITS });
    expect(copies(stores[1].snapshot())).toEqual(copies(stores[0].snapshot()));
  });

  test("counts all shards by the new cluster version, as a replica does that has restored them", () => {
    const { group, write } = groupWith();
    for (const key of ["0/k", "1/k"]) write([OpKind.put, key, Uint8Array.of(1)]);
    const before = group.usage.heapBytes;
    group.onRules(4);
    const copy = new GroupStore();
    void copy.restore(copies(group.snapshot()));
    copy.onRules(4);
    expect(group.usage.heapBytes).toBeLessThan(before / 10);
    expect([copy.usage.bytes, copy.usage.heapBytes]).toEqual([group.usage.bytes, group.usage.heapBytes]);
  });

  test("applies a write only while the shard serves at the write's epoch", () => {
    const { apply, install, write } = groupWith();
    const put = [OpKind.put, "0/k", "v"];
    expect([write(put, 2), write(put), write([OpKind.put, "2/k", "v"])]).toEqual(["moved", 1, "moved"]);
    expect(apply(put)).toEqual([Refused.sharded, 0, 0]);
    apply([ShardKind.freeze, ME, 0, 1]);
    expect(write(put)).toBe("moved");
    install(0, 3, streamOf(emptySnapshot(5)));
    expect([write(put), write(put, 3)]).toEqual(["moved", 6]);
  });

  test("ignores a late install, freeze or drop, and never replaces the only copy", () => {
    const { group, apply, install, write } = groupWith();
    const empty = streamOf(emptySnapshot(0));
    const [freeze, drop] = [ShardKind.freeze, ShardKind.drop].map((kind) => (epoch) => apply([kind, ME, 0, epoch]));
    write([OpKind.put, "0/k", "v"]);
    expect([install(0, 1, empty), install(0, 2, empty), drop(1)]).toEqual(["done", "conflict", "conflict"]);
    expect([freeze(1), install(0, 2, empty), group.slots.get(0).store.size]).toEqual(["done", "conflict", 1]);
    expect([drop(1), install(0, 1, empty), freeze(1), group.slots.get(0).state]).toEqual([
      "done",
      "done",
      "moved",
      "gone",
    ]);
    install(0, 3, empty);
    expect([freeze(1), freeze(3), drop(1), group.slots.get(0).state]).toEqual(["moved", "done", "done", "frozen"]);
    expect(apply([ShardKind.freeze, ["store", "b"], 1, 1])).toBe("inUse");
  });

  test("takes the parts of one export only, and another only with a higher attempt", () => {
    const { group, install } = groupWith();
    const x = streamWith("x".repeat(50));
    const y = streamWith("y".repeat(50));
    const at = x.length - 30;
    const head = (bytes, source, attempt) => install(2, 2, bytes.subarray(0, at), { source, attempt, isLast: false });
    const tail = (bytes, source, attempt) => install(2, 2, bytes.subarray(at), { source, attempt, offset: at });
    expect([head(x, "x", 1), head(x, "x", 1), head(y, "y", 1), tail(y, "y", 2)]).toEqual([
      at,
      at,
      "superseded",
      "superseded",
    ]);
    expect([head(y, "y", 2), head(x, "x", 1), tail(x, "x", 1), tail(y, "y", 2)]).toEqual([
      at,
      "superseded",
      "superseded",
      "done",
    ]);
    expect(group.serving(2, 2).query("2/k")).toEqual(["y".repeat(50), 1]);
  });

  test("discards parts that are no snapshot, and takes the next attempt", () => {
    const { install } = groupWith();
    const good = streamWith("v");
    const bad = [new Uint8Array(0), good.subarray(0, -1), Uint8Array.of(0, 0, 0, 1, 0xc1), new Uint8Array(8)];
    expect(bad.map((bytes, i) => install(2, 2, bytes, { attempt: i + 1 }))).toEqual(bad.map(() => "damaged"));
    expect(install(2, 2, good, { attempt: 9 })).toBe("done");
  });

  test("captures all shards at the moment of the snapshot", () => {
    const { group, apply, write } = groupWith();
    for (const key of ["0/k", "1/k"]) write([OpKind.put, key, "old"]);
    apply([ShardKind.freeze, ME, 0, 1]);
    apply([ShardKind.drop, ME, 0, 1]);
    const chunks = group.snapshot();
    write([OpKind.put, "1/k", "new"]);
    const restored = new GroupStore();
    void restored.restore(copies(chunks));
    expect(restored.serving(1, 1).query("1/k")).toEqual(["old", 1]);
    expect([restored.slots.get(0), restored.enrollment]).toEqual([{ epoch: 1, state: "gone" }, group.enrollment]);
  });

  test("applies the limits on keys and bytes to the group, and none to an install", () => {
    const { install, write } = groupWith({ keys: 2, stateBytes: 2000 });
    write([OpKind.put, "0/a", "x".repeat(1000)]);
    expect(write([OpKind.put, "1/a", "x".repeat(1000)])).toEqual([Refused.stateBytes, expect.any(Number), 2000]);
    write([OpKind.put, "1/a", ""]);
    expect(write([OpKind.put, "1/b", ""])).toEqual([Refused.keys, 3, 2]);
    expect(install(2, 2, streamWith("x".repeat(5000)))).toBe("done");
  });

  test("does not count another shard's garbage, which replicas collect at different times", () => {
    const { group, write } = groupWith({ stateBytes: 600_000 });
    group.serving(0, 1).hooks.onWork = () => {};
    for (let i = 0; i < 2000; i++) write([OpKind.put, `0/${i}`, ""]);
    write([OpKind.deleteRange, "0/", "", ""]);
    expect(group.serving(0, 1).bytes).toBeGreaterThan(100_000);
    expect(write([OpKind.put, "1/a", "x".repeat(550_000)])).toBe(1);
  });

  test("bounds the history of the group, at the cost of the busiest shard", () => {
    const { group, write } = groupWith({ historyBytes: 20_000 });
    for (let i = 0; i < 1000; i++) write([OpKind.put, `${i < 20 ? 0 : 1}/k`, "v"]);
    const [quiet, busy] = [0, 1].map((shard) => group.serving(shard, 1).history);
    expect([quiet.oldest, busy.bytes > 10_000, quiet.bytes + busy.bytes <= 20_000]).toEqual([1, true, true]);
  });

  test("begins a map above the revisions of the emptied store, and exempts it from the limits", () => {
    const group = new GroupStore();
    const apply = (op) => group.apply(op, { rules: 2, limits: { ...NO_LIMITS, keys: 1 } });
    apply([OpKind.put, "k", "v"]);
    expect(apply([ShardKind.createMap])).toBe("inUse");
    apply([OpKind.delete, "k"]);
    expect(apply([ShardKind.createMap])).toBe("done");
    expect(["a", "b"].map((key) => apply([ShardKind.routed, MAP_SHARD, 1, [OpKind.put, key, ""]]))).toEqual([3, 4]);
  });

  test("takes no malformed command or query", () => {
    const put = [OpKind.put, "k", "v"];
    const routed = (...fields) => [ShardKind.routed, ...fields];
    expect([isShardCommand(routed(0, 1, put)), isShardQuery(routed(0, 1, "k"))]).toEqual([true, true]);
    const bad = [
      routed(0, 0, put),
      routed(-2, 1, put),
      routed(0, 1, routed(0, 1, put)),
      routed(0, 1, [OpKind.compact, 1]),
    ];
    for (const what of [...bad, routed(0, 1), routed(0, 1, [9]), [ShardKind.freeze, "a", 0, 1], ["21"], [99], null]) {
      expect([isShardCommand(what), isShardQuery(what)]).toEqual([false, false]);
    }
  });

  test("chooses the shard by the FNV-1a hash of the folder", () => {
    const keys = ["acme/orders/7", "locks/acme/billing/x", "every/acme/.last", "acme", "locks/locks/a", "/x"];
    expect(keys.map(folderOf)).toEqual(["acme", "acme", "acme", "acme", "locks", ""]);
    expect(["a", "foobar/x", "é"].map((key) => shardOf(key, 2 ** 32))).toEqual([3826002220, 3214735720, 513665217]);
  });
});

describe("a server of a group with shards", () => {
  test(
    "takes a snapshot after an install and after a drop",
    shardStory(
      async (scene) => {
        await scene.clerk().put("acme/x", "x".repeat(20_000));
        await (await scene.leaderOf("a")).snapshot();
        await scene.move("acme", "b");
        await scene.runtime.clock.sleep(500);
        const { a, b } = scene.groups;
        expect(Math.max(b.logSize(), a.logSize(), ...a.persisters.map((each) => each.snapshotSize()))).toBeLessThan(
          2000,
        );
      },
      () => ({ maxRaftState: 1e6 }),
    ),
  );

  test(
    "stops the lease expiry and the watches of a frozen shard",
    { tags: "slow" },
    shardStory(async (scene) => {
      const { clock } = scene.runtime;
      const clerk = scene.clerk();
      await clerk.put("acme/x", "1", { ttlMs: 1000 });
      void clerk.watch("acme/")[Symbol.asyncIterator]().next();
      await clock.sleep(50);
      const leader = await scene.leaderOf("a");
      expect(leader.status().watchers).toBe(1);
      // The mover stops at its first request to the owner after the freeze.
      void scene.move("acme", "b", (group, method, args, send) =>
        group === "a" && leader.shards().some(({ state }) => state === "frozen") ? new Promise(() => {}) : send(),
      );
      await clock.sleep(500);
      const { lastApplied, watchers } = leader.status();
      await clock.sleep(3000);
      expect(leader.shards()[shardOf("acme", SHARDS)]).toMatchObject({ state: "frozen", keys: 1 });
      expect([watchers, leader.status().lastApplied]).toEqual([0, lastApplied]);
    }),
  );

  test(
    "applies maxWatches to the group",
    shardStory(
      async (scene) => {
        const clerk = scene.clerk();
        const watches = ["k0/", "k1/", "k2/"].map((prefix) => clerk.watch(prefix)[Symbol.asyncIterator]().next());
        await expect(Promise.race(watches)).rejects.toMatchObject({ code: "TOO_MANY_WATCHES" });
      },
      () => ({ maxWatches: 2 }),
    ),
  );
});
