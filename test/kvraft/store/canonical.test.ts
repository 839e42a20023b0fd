import { expect, test } from "vitest";

import { OpKind } from "../../../kvraft/commands.js";
import { KvStore } from "../../../kvraft/internal.js";
import { LARGE_LEASE_KEYS } from "../../../kvraft/store/leases/leases.js";
import { SeededRandom } from "../../../runtime/index.js";
import { seedsOf } from "../../harness/runner/depth.js";

const context = { rules: 3, limits: { valueBytes: Infinity, stateBytes: Infinity, keys: Infinity, historyBytes: 1e5 } };
const SHARED_LEASE = 1;

// Each chunk is valid only until the next one is requested.
const bytesOf = (chunks: Iterable<Uint8Array>) => Buffer.concat(Array.from(chunks, (chunk) => Buffer.from(chunk)));
const canonicalOf = (store: KvStore) => bytesOf(store.canonicalSnapshot()).toString("latin1");

function copyOf(store: KvStore): KvStore {
  const copy = new KvStore();
  void copy.restore(Array.from(store.snapshot(), (chunk) => Buffer.from(chunk)));
  return copy;
}

test.each(seedsOf(2))(
  "replicas have the same bytes, however much garbage and history they keep (seed %i)",
  { tags: "slow" },
  (seed) => {
    const random = new SeededRandom(seed);
    const stores = [new KvStore(), new KvStore(0)];
    const [lazy, eager] = stores;
    lazy.hooks.onWork = () => {};
    const apply = (op) => {
      for (const store of stores) store.apply(op, context);
      eager.collectAll();
    };
    const expectEqual = () => expect(new Set([...stores, copyOf(lazy)].map(canonicalOf)).size).toBe(1);
    let lease = SHARED_LEASE;
    const putWithTtl = (key: string) => apply([OpKind.putFor, key, "v", ++lease, random.int(1000, 9000)]);
    apply([OpKind.grant, SHARED_LEASE, 5000]);
    for (let i = 0; i <= LARGE_LEASE_KEYS; i++) apply([OpKind.put, `shared/${i}`, "v", SHARED_LEASE]);
    for (let i = 0; i < 1500; i++) putWithTtl(`${["gone", "kept", "shared"][random.int(0, 2)]}/x${i}`);
    expectEqual();
    apply([OpKind.deleteRange, "", "gone/", "kept/x5"]);
    apply([OpKind.revoke, SHARED_LEASE]);
    for (let i = 0; i < 50; i++) putWithTtl(`gone/x${random.int(0, 1500)}`);
    expect(lazy.leases.size).toBeGreaterThan(eager.leases.size);
    expectEqual();
  },
);

test("the bytes are those of the moment of the call, and show each kind of difference", () => {
  const make = (ops) => {
    const store = new KvStore();
    for (const op of ops) store.apply(op, context);
    return store;
  };
  const put = [OpKind.put, "key", "1"];
  const variants = [
    [put],
    [[OpKind.put, "key", "9"]],
    [[OpKind.put, "key", Buffer.from("1")]],
    [[OpKind.put, "kez", "1"]],
    [put, put],
    [put, [OpKind.grant, 7, 1000]],
    [put, [OpKind.grant, 7, 1001]],
    [[OpKind.putFor, "key", "1", 7, 1000]],
    [[OpKind.putFor, "key", "1", 7, 1001]],
  ];
  expect(new Set(variants.map(make).map(canonicalOf)).size).toBe(variants.length);
  const store = make([put]);
  const view = store.canonicalSnapshot();
  store.apply([OpKind.put, "key", "2"], context);
  expect(bytesOf(view).toString("latin1")).toBe(canonicalOf(make([put])));
});
