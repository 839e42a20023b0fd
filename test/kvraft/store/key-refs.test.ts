// A TTL has a pointer in place of a long key. Whatever moves the key's record, the TTL must still end that key and no
// other.
import { expect, test } from "vitest";

import { KEEP_LEASE, OpKind, type KvStore, type WriteOp } from "../../../kvraft/internal.js";
import { KeyPointer } from "../../../kvraft/store/key-pointers.js";
import { SeededRandom, type Random } from "../../../runtime/index.js";
import { byDepth, seedsOf } from "../../harness/runner/depth.js";
import { stampedStore } from "../../harness/stamped-store.js";
import { restored } from "../snapshots.js";
import { keysOfLease } from "../../harness/leases.js";

const KEYS = 1500;
/** The ids of shared leases begin here. */
const SHARED = 1e6;

/** The keys differ at their beginning or only at their end, and some are too short or too long for a pointer. */
function keyOf(i: number): string {
  const length = [500, 500, 300, 161, 160, 512, 513][i % 7]!;
  return i % 2 === 0 ? `a${i}`.padEnd(length, "-") : `b${String(i).padStart(length - 1, "0")}`;
}

function randomWrite(random: Random, lease: number): WriteOp {
  const key = keyOf(random.int(0, KEYS));
  const value = "v".repeat([0, 10, 900, 1100][random.int(0, 3)]!);
  const earlierLease = Math.max(1, lease - random.int(1, 300));
  if (random.next() < 0.001) return [OpKind.deleteRange, "ab"[random.int(0, 1)]!, "", ""];
  const refused = [OpKind.put, key, value, 2 ** 40] as const;
  const writes: WriteOp[] = [
    ...Array.from({ length: 5 }, (): WriteOp => [OpKind.put, key, value, lease, 1000]),
    [OpKind.put, key, value, KEEP_LEASE],
    [OpKind.append, key, value],
    [OpKind.touch, key, lease, 1000],
    [OpKind.put, key, value, ...(random.next() < 0.1 ? [earlierLease] : [])],
    [OpKind.delete, key],
    [OpKind.revoke, earlierLease],
    [OpKind.transaction, [], [[OpKind.delete, key], [OpKind.put, key, value, lease, 1000], refused], []],
  ];
  return writes[random.int(0, writes.length - 1)]!;
}

function expectLeasesToKnowTheirKeys(store: KvStore): void {
  const byItems = [...store.entries()].flatMap(({ key, lease }) => (lease === 0 ? [] : `${lease} ${key}`));
  store.collectAll();
  const byLeases = [...store.leases.each()].flatMap((lease) => keysOfLease(lease).map((key) => `${lease.id} ${key}`));
  expect(byLeases.length).toBeGreaterThan(0);
  expect(byLeases.sort()).toEqual(byItems.sort());
}

test.each(seedsOf(byDepth(1, 20)))(
  "TTLs find their long keys after any writes, and after a restore (seed %i)",
  { tags: "slow" },
  (seed) => {
    const random = new SeededRandom(seed);
    const { store, apply } = stampedStore();
    // With this hook, deleted ranges stay garbage until the test collects them.
    store.hooks.onWork = () => {};
    for (let lease = 1; lease <= 6000; lease++) {
      apply(randomWrite(random, lease));
      if (lease % 1500 !== 0) continue;
      expectLeasesToKnowTheirKeys(restored(store.snapshot()));
      expectLeasesToKnowTheirKeys(store);
    }
  },
);

test("a snapshot of pages restores the pointers", () => {
  const { store, apply } = stampedStore();
  for (let i = 1; i <= 200; i++) apply([OpKind.put, keyOf(i), "", i, 1000]);
  const copy = restored(store.snapshot());
  expectLeasesToKnowTheirKeys(copy);
});

test.each([1, 20, 200])("%i shared leases point at their long keys after any writes", { tags: "slow" }, (leases) => {
  const random = new SeededRandom(leases);
  const { store, apply } = stampedStore();
  store.hooks.onWork = () => {};
  for (let i = 1; i <= leases; i++) apply([OpKind.grant, SHARED + i, 1000]);
  for (let step = 1; step <= 4000; step++) {
    apply(randomWrite(random, step));
    apply([OpKind.put, keyOf(random.int(0, KEYS)), "v".repeat(random.int(0, 50)), SHARED + random.int(1, leases)]);
    if (step % 1000 === 0) expectLeasesToKnowTheirKeys(store);
  }
  expectLeasesToKnowTheirKeys(restored(store.snapshot()));
});

test(
  "a large lease copies no long key, also after a restore, and its end deletes only its own",
  { tags: "slow" },
  () => {
    const { store, apply } = stampedStore();
    store.hooks.onWork = () => {};
    const keys = Array.from({ length: 6000 }, (_, i) => `${i}`.padEnd(500, "-"));
    apply([OpKind.grant, SHARED, 1000]);
    for (const value of ["", "longer"]) for (const key of keys) apply([OpKind.put, key, value, SHARED]);
    for (const { leases } of [store, restored(store.snapshot())]) {
      const held = [...leases.get(SHARED)!.keyList!.from()];
      expect(held.filter((key) => key instanceof KeyPointer && typeof key.holder !== "string").length).toBe(
        keys.length,
      );
    }
    apply([OpKind.revoke, SHARED]);
    const frozen = store.snapshot();
    const rewritten = keys.filter((_, i) => i % 3 === 0);
    for (const key of rewritten) apply([OpKind.put, key, "again"]);
    store.collectAll();
    expect(Array.from(store.entries(), ({ key }) => key)).toEqual(rewritten.sort());
    expect([...restored(frozen).entries()]).toEqual([]);
  },
);
