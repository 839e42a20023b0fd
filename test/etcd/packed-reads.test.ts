// @module-tag slow
// Readers of many items must not copy them to V8's heap, which may be much smaller than the store.

import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { expect, test } from "vitest";

import { rangeResponseOf } from "../../etcd/kv-responses.js";
import { FrozenKeys } from "../../etcd/snapshot/write-revisions.js";
import { encodeFrame } from "../../etcd/wire/protobuf-encode.js";
import { TYPES } from "../../etcd/wire/schema.js";
import { KvStore, OpKind, readTxn, SortOrder, SortTarget } from "../../kvraft/internal.js";
import type { RangeStep, Value, WriteOp } from "../../kvraft/internal.js";
import { runToEnd } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { range } from "../kvraft/etcd-store.js";
import { ALL, deleteStep, nodeStory, put, txn } from "./watch/harness.js";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

const CONTEXT = { rules: 4, limits: { ...NO_LIMITS, historyBytes: 64 << 20 } };
const keyOf = (i: number): string => `k${String(i).padStart(5, "0")}`;

function fill(store: KvStore, count: number, valueOf: (i: number) => Value): KvStore {
  for (let i = 0; i < count; i++) store.apply([OpKind.put, keyOf(i), valueOf(i)], CONTEXT);
  return store;
}

const read = (store: KvStore, step: RangeStep) =>
  rangeResponseOf({}, runToEnd(readTxn(store.view, [[], [step], []]))[2][0]);

function usedHeap(): number {
  collectGarbage();
  return getHeapStatistics().used_heap_size;
}

test("ranges, sorts, old revisions and a snapshot together hold less heap than one copy of the values", () => {
  const count = 4000;
  const store = fill(new KvStore(), count, (i) => `${i}`.padEnd(1000));
  fill(store, count, (i) => `${-i}`.padEnd(1000));
  const before = usedHeap();
  const options = [{}, { at: count }, { order: SortOrder.descend }, { target: SortTarget.value }];
  const responses = options.map((each) => read(store, range("k", "l", each)));
  const { versions } = runToEnd(new FrozenKeys(store).revisions());
  expect(usedHeap() - before).toBeLessThan(count * 500);
  expect(responses.map(({ kvs }) => String([...kvs][2].value).trim())).toEqual(["-2", "2", "-3997", "-100"]);
  expect([...versions()].length).toBe(2 * count);
});

test.each([100, 1000])("a response of %i keys encodes the values that were overwritten in their pages", (count) => {
  const valueOf = (i: number): Value => [`é${i}`, new Uint8Array([255, i % 256]), ""][i % 3];
  const store = fill(new KvStore(), count, valueOf);
  const response = read(store, range("k", "l"));
  fill(store, count, () => "x");
  const kvs = [...response.kvs];
  expect(kvs.map(({ value }) => value)).toEqual(Array.from({ length: count }, (_, i) => valueOf(i)));
  const [lazy, copied] = [response, { ...response, kvs }].map((message) => {
    const frame = encodeFrame(TYPES.RangeResponse, message);
    return Buffer.concat(Buffer.isBuffer(frame) ? [frame] : [...frame]).toString("hex");
  });
  expect(lazy).toBe(copied);
});

test("an old revision keeps the texts before their appends", () => {
  const store = fill(new KvStore(), 300, (i) => `é${i}`);
  for (let i = 0; i < 600; i++) store.apply([OpKind.append, keyOf(i % 300), "+"], CONTEXT);
  fill(store, 150, () => "x");
  const { kvs } = read(store, range("k", "l", { at: 300 }));
  fill(store, 300, () => "y");
  expect([...kvs].map(({ value }) => value)).toEqual(Array.from({ length: 300 }, (_, i) => `é${i}`));
});

test("a transaction of many small ranges copies a bounded number of items, and can be rolled back", () => {
  const store = fill(new KvStore(), 12_000, String);
  const sizes: number[] = [];
  store.hooks.listener = {
    *onChanges({ undoRecords, size }) {
      yield void sizes.push(undoRecords.size, size);
    },
    onReplaced: () => {},
  };
  const deletes = Array.from({ length: 24 }, (_, i) => [OpKind.deleteRange, "", keyOf(500 * i), keyOf(500 * i + 500)]);
  const transact = (...more: unknown[]) =>
    store.apply([OpKind.transaction, [], [...deletes, ...more], []] as WriteOp, {
      rules: 4,
      limits: { ...NO_LIMITS, stateBytes: 1 },
    });
  transact([OpKind.put, "refused", "v"]);
  expect([store.size, store.query(keyOf(11_999))]).toEqual([12_000, ["11999", 1]]);
  transact();
  expect([store.size, sizes]).toEqual([0, [8500, 12_000]]);
});

test.each([
  [4 << 20, 1000],
  [2 << 20, 0],
])("with a heap of %i bytes, a watch collects %i events of a bulk delete of 1 MB", (heapBytes, count) =>
  nodeStory(
    async (node) => {
      Object.assign(node.runtime, { heapBytes });
      for (let i = 0; i < 1000; i++) node.apply(put(keyOf(i), "v".repeat(1000)));
      const client = await node.watch(ALL);
      node.apply(txn(deleteStep("k", "l")));
      await node.settle(100);
      const [{ events = [], canceled = false }] = client.take();
      expect([events.length, canceled]).toEqual([count, count === 0]);
    },
    { historyBytes: 0 },
  )(),
);
