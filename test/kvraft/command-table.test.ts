import { describe, expect, test } from "vitest";

import { factsOf, isQuick, isShardKind } from "../../kvraft/command-table.js";
import { isRefusal, OpKind, Refused, type WriteOp } from "../../kvraft/commands.js";
import { KvStore } from "../../kvraft/internal.js";
import { Internal, runToEnd } from "../../runtime/index.js";
import { CLUSTER_VERSION, NO_LIMITS } from "../../service/internal.js";
import { RepairKind, ShardKind } from "../../shards/internal.js";
import { COMMAND_SAMPLES, ETCD_PUT, sampleCommand } from "../harness/samples.js";

const NAMES = Object.keys(COMMAND_SAMPLES);
const context = { rules: CLUSTER_VERSION, limits: NO_LIMITS };

function storeWithKey(): KvStore {
  const store = new KvStore();
  store.apply([OpKind.put, "k", "1"], context);
  return store;
}

describe("the fast path", () => {
  const quick = NAMES.filter((name) => isQuick(sampleCommand(name)));

  test("takes the writes of one key, and etcd's plain put", () => {
    const expected = NAMES.filter((name) => COMMAND_SAMPLES[name].isQuick);
    expect(quick, "isQuick differs between command-table.ts and the samples").toEqual(expected);
    expect(isQuick([OpKind.etcdTxn, [], [ETCD_PUT, ETCD_PUT], []] as WriteOp)).toBe(false);
  });

  test.each(quick)("applies %s as the steps do", (name) => {
    const fast = storeWithKey();
    const slow = storeWithKey();
    const op = sampleCommand(name);
    expect(fast[Internal.stepsOf](op, context)).toBeUndefined();
    expect(fast.apply(op, context)).toEqual(runToEnd(slow[Internal.applyInSteps](op, context)));
    expect([...fast.snapshot()]).toEqual([...slow.snapshot()]);
  });
});

describe("isRefusal", () => {
  test.each(NAMES)("is false for the result of an accepted %s", (name) => {
    expect(isRefusal(storeWithKey().apply(sampleCommand(name), context))).toBe(false);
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
    expect(new Set(NAMES.map((name) => factsOf(sampleCommand(name)))).size).toBe(NAMES.length);
  });
});
