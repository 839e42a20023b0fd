// @module-tag slow

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { describe, expect, test } from "vitest";

import {
  ITEM_BYTES,
  type KVServer,
  KvStore,
  makeClerk,
  OpKind,
  Refused,
  type Value,
  type WriteOp,
  type WriteResult,
} from "../../../kvraft/internal.js";
import { NodeKVServer, startStoreHost } from "../../../kvraft/server/server.js";
import { concatBytes, decode, encode } from "../../../runtime/index.js";
import { type ApplyContext, NO_LIMITS, type StateLimits } from "../../../service/internal.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { byDepth } from "../../harness/runner/depth.js";
import { forSeeds } from "../../harness/sim/seeds.js";

type Rules = Pick<ApplyContext, "rules" | "limits">;

/** A store whose limits the test sets. */
class LimitedStore extends KvStore {
  limits: StateLimits;

  constructor(limits: Partial<StateLimits> = {}) {
    super();
    this.limits = { ...NO_LIMITS, ...limits };
  }

  override apply(op: WriteOp, by: Rules = { rules: 1, limits: NO_LIMITS }): WriteResult {
    return super.apply(op, { ...by, limits: this.limits });
  }

  put(key: string, value: Value): WriteResult {
    return this.apply([OpKind.put, key, value]);
  }

  append(key: string, text: string): WriteResult {
    return this.apply([OpKind.append, key, text]);
  }
}

describe("limits of the store", () => {
  test("a transaction that is refused halfway uses no capacity", () => {
    const store = new LimitedStore({ valueBytes: 4 });
    const puts = [
      [OpKind.put, "a", "1"],
      [OpKind.put, "b", "12345"],
    ] as const;
    expect(store.apply([OpKind.transaction, [], puts, []])).toEqual([Refused.valueBytes, 5, 4]);
    expect([store.size, store.bytes]).toEqual([0, 0]);
  });

  test("a value may grow up to the limit, by whatever write, and is refused beyond it", () => {
    const store = new LimitedStore({ valueBytes: 4 });
    expect(store.put("x", "abcd")).toBe(1);
    expect(store.put("x", "abcde")).toEqual([Refused.valueBytes, 5, 4]);
    expect(store.append("x", "e")).toEqual([Refused.valueBytes, 5, 4]);
    expect(store.apply([OpKind.putIf, "x", "abcde", 1])).toEqual([Refused.valueBytes, 5, 4]);
    expect(store.append("y", "漢漢")).toEqual([Refused.valueBytes, 6, 4]);
    expect(store.put("y", new Uint8Array(5))).toEqual([Refused.valueBytes, 5, 4]);
    expect([store.query("x"), store.query("y"), store.revision]).toEqual([["abcd", 1], null, 1]);
  });

  test("a full store accepts writes that grow nothing", () => {
    const store = new LimitedStore({ stateBytes: 2 * (ITEM_BYTES + 3), keys: 2 });
    expect([store.put("x", "ab"), store.put("y", "cd")]).toEqual([1, 2]);
    expect(store.put("z", "")).toEqual([Refused.keys, 3, 2]);
    const wanted = 2 * (ITEM_BYTES + 3) + 1;
    expect(store.append("x", "c")).toEqual([Refused.stateBytes, wanted, wanted - 1]);
    expect([store.put("x", "AB"), store.append("x", ""), store.put("y", "c"), store.append("x", "c")]).toEqual([
      3, 4, 5, 6,
    ]);
    expect(store.apply([OpKind.delete, "y"])).toBe(7);
    expect(store.put("z", "")).toBe(8);
  });

  test("above lowered limits, values can shrink or be deleted, but not grow", () => {
    const store = new LimitedStore();
    store.put("x", "a".repeat(100));
    store.put("y", "b");
    store.limits = { valueBytes: 10, stateBytes: 10, keys: 1 };
    expect(store.put("x", "a".repeat(101))).toEqual([Refused.valueBytes, 101, 10]);
    expect(store.put("x", "a".repeat(99))).toBe(3);
    expect(store.append("y", "b")).toEqual([Refused.stateBytes, store.bytes + 1, 10]);
    expect(store.apply([OpKind.delete, "y"])).toBe(4);
  });

  test("no string outgrows V8's maximum, even if the log sets no limit", () => {
    const store = new LimitedStore();
    const text = "x".repeat(64 << 20);
    const results = Array.from({ length: 5 }, () => store.append("x", text));
    expect(results).toEqual([1, 2, 3, 4, [Refused.valueBytes, 320 << 20, 256 << 20]]);
  });

  test("bytes stay bytes, and nothing is appended to them", () => {
    const store = new LimitedStore();
    const bytes = Uint8Array.of(1, 2, 3);
    store.put("x", bytes);
    bytes[0] = 9;
    expect(store.query("x")).toEqual([Uint8Array.of(1, 2, 3), 1]);
    expect(store.append("x", "a")).toEqual([Refused.notText, 0, 0]);
    const restored = new KvStore();
    void restored.restore(store.snapshot());
    expect(restored.query("x")).toEqual([Uint8Array.of(1, 2, 3), 1]);
  });

  test("an item knows the revisions that created and last changed it", () => {
    const store = new LimitedStore();
    for (const key of ["y", "x", "y", "z"]) store.append(key, "1");
    const revisions = Array.from(store.entries(), ({ key, created, modified }) => [key, created, modified]);
    expect(revisions).toEqual([
      ["x", 2, 2],
      ["y", 1, 3],
      ["z", 4, 4],
    ]);
  });
});

describe("limits as a client sees them", () => {
  test("errors have codes, say what to do, and that nothing was written", () =>
    forSeeds(3, async (runtime) => {
      const limits = { valueBytes: 5, stateBytes: 3 * ITEM_BYTES, keys: 2 };
      const cluster = new ServiceCluster<KVServer>(
        runtime,
        3,
        (context) =>
          new NodeKVServer(startStoreHost({ ...context, maxRaftState: -1, runtime }, new LimitedStore(limits))),
      );
      const clerk = makeClerk(cluster.clientEnds(), { runtime });
      await clerk.put("x", "12345");
      const refused = { maybeApplied: false };
      await expect(clerk.append("x", "6")).rejects.toMatchObject({ ...refused, code: "VALUE_TOO_LARGE" });
      await expect(clerk.append("x", "6")).rejects.toThrow('append: the value of "x" would take 6 bytes (limit: 5)');
      await clerk.put("y", "");
      await expect(clerk.putIf("z", "", 0)).rejects.toMatchObject({ ...refused, code: "STORE_FULL" });
      await expect(clerk.put("z", "")).rejects.toThrow("it would have 3 keys (limit: 2); delete unused keys");
      expect([await clerk.get("x"), await clerk.delete("x")]).toEqual(["12345", true]);
      await clerk.put("z", "");
    }));

  test("string calls refuse a value of bytes", () =>
    forSeeds(1, async (runtime) => {
      const store = new LimitedStore();
      store.put("x", concatBytes([Uint8Array.of(1)]));
      const cluster = new ServiceCluster<KVServer>(
        runtime,
        1,
        (context) => new NodeKVServer(startStoreHost({ ...context, maxRaftState: -1, runtime }, store)),
      );
      const clerk = makeClerk(cluster.clientEnds(), { runtime });
      for (const call of [clerk.get("x"), clerk.read("x"), clerk.append("x", "a")]) {
        await expect(call).rejects.toMatchObject({ code: "NOT_TEXT", maybeApplied: false });
      }
    }));
});

describe("memory of the store", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const heap = (): number => {
    // Garbage that the first collection finds may have kept more objects alive.
    for (let i = 0; i < 2; i++) collect();
    return process.memoryUsage().heapUsed;
  };

  test("small values written in batches do not retain the strings of their batches", () => {
    const store = new LimitedStore();
    const before = heap();
    const batch = 64;
    const requests = byDepth(1500, 4000);
    for (let request = 0; request < requests; request++) {
      const ops = Array.from({ length: batch }, (_, i) => [
        1,
        i === 0 ? `kept/${request}` : `again/${i}`,
        "v".repeat(60),
      ]);
      for (const op of decode(encode(ops)) as WriteOp[]) store.apply(op);
    }
    // With slices of the batches it is 6 KB a key.
    expect((heap() - before) / requests).toBeLessThan(700);
  });

  test("a string that grows by single characters takes a few times its size", () => {
    const store = new LimitedStore();
    const before = heap();
    const length = byDepth(200_000, 500_000);
    for (let i = 0; i < length; i++) store.append("x", "é");
    // V8 needs some 60 bytes for each character until it joins them.
    expect((heap() - before) / length).toBeLessThan(8);
    expect(store.query("x")?.[1]).toBe(length);
  });
});
