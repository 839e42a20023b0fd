import { describe, expect, test } from "vitest";

import { factsOf, isQuick, isShardKind, minClusterVersion } from "../../kvraft/command-table.js";
import { FIRST_SHARD_KIND, isRefusal, OpKind, Refused, type WriteOp } from "../../kvraft/commands.js";
import { StepKind } from "../../kvraft/etcd-commands.js";
import { KvStore } from "../../kvraft/index.js";
import { Internal, runToEnd } from "../../runtime/index.js";
import { CLUSTER_VERSION, NO_LIMITS, SINCE } from "../../service/internal.js";
import { RepairKind, ShardKind } from "../../shards/internal.js";

const ETCD_PUT = [StepKind.put, "k", "2", 0, 0];
/** A command of each kind. */
const SAMPLES = {
  put: ["k", "2"],
  append: ["k", "2"],
  delete: ["k"],
  putIf: ["k", "2", 1],
  deleteRange: ["k", "", ""],
  transaction: [[], [[OpKind.put, "k", "2"]], []],
  grant: [7, 1000],
  revoke: [7],
  putFor: ["k", "2", 7, 1000],
  expire: [1, []],
  checkpoint: [1, 0, []],
  increment: ["k", 1],
  etcdTxn: [[], [ETCD_PUT], []],
  compact: [1],
  etcdGrant: [7, 1000, ""],
  etcdRevoke: [7],
  touch: ["k", 7, 1000],
};
const NAMES = Object.keys(OpKind).filter((name) => name !== "read" && name !== "get");
const sampleOf = (name: string) => [OpKind[name], ...SAMPLES[name]] as WriteOp;
const context = { rules: CLUSTER_VERSION, limits: NO_LIMITS };

function storeWithKey(): KvStore {
  const store = new KvStore();
  store.apply([OpKind.put, "k", "1"], context);
  return store;
}

describe("the fast path", () => {
  const quick = NAMES.filter((name) => isQuick(sampleOf(name)));

  test("takes the writes of one key, and etcd's plain put", () => {
    expect(quick).toEqual(["put", "append", "delete", "putIf", "increment", "etcdTxn", "touch"]);
    expect(isQuick([OpKind.etcdTxn, [], [ETCD_PUT, ETCD_PUT], []] as WriteOp)).toBe(false);
  });

  test.each(quick)("applies %s as the steps do", (name) => {
    const fast = storeWithKey();
    const slow = storeWithKey();
    const op = sampleOf(name);
    expect(fast[Internal.stepsOf](op, context)).toBeUndefined();
    expect(fast.apply(op, context)).toEqual(runToEnd(slow[Internal.applyInSteps](op, context)));
    expect([...fast.snapshot()]).toEqual([...slow.snapshot()]);
  });
});

describe("isRefusal", () => {
  test.each(NAMES)("is false for the result of an accepted %s", (name) => {
    expect(isRefusal(storeWithKey().apply(sampleOf(name), context))).toBe(false);
  });

  test("is false for an etcd transaction whose revision equals the number of a reason", () => {
    expect(isRefusal([Refused.sharded, true, []], Refused.sharded)).toBe(false);
  });

  test("is true for a refused write, and tells the reasons apart", () => {
    const result = storeWithKey().apply([OpKind.put, "k", "2", 7], context);
    expect([undefined, Refused.lease, Refused.keys].map((why) => isRefusal(result, why))).toEqual([true, true, false]);
  });
});

describe("the numbers of the kinds", () => {
  test("each belongs to the store or to the shards, and none to both", () => {
    expect(Object.values(OpKind).filter(isShardKind)).toEqual([]);
    expect(Object.values({ ...ShardKind, ...RepairKind }).filter((kind) => !isShardKind(kind))).toEqual([]);
    expect(new Set(NAMES.map((name) => factsOf(sampleOf(name)))).size).toBe(NAMES.length);
  });

  test("only those of the shards need the shards' cluster version", () => {
    const versions = [FIRST_SHARD_KIND - 1, ShardKind.routed].map((kind) => minClusterVersion([kind] as never));
    expect(versions).toEqual([1, SINCE.shards]);
  });
});
