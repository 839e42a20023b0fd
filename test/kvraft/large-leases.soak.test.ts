// A large lease or range is deleted in one revision without visiting its keys, and no result depends on the clean-up that follows.
import { expect, test } from "vitest";

import { KvStore, OpKind, type WriteOp } from "../../kvraft/index.js";
import { LARGE_LEASE_KEYS } from "../../kvraft/store/leases.js";
import { Internal, SeededRandom } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/index.js";

const BY = { rules: 2, limits: { ...NO_LIMITS, valueBytes: 100, historyBytes: 1e5 } };
const chunksOf = (store: KvStore): Uint8Array[] => Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk));

/** A store that cleans up only when `work` is called. */
function lazyStore(): KvStore {
  const store = new KvStore();
  store[Internal.hooks].onWork = () => {};
  return store;
}

test.each([1])("replicas that purge at different times agree with one that deletes at once (seed %i)", async (seed) => {
  const random = new SeededRandom(seed);
  const KEYS = 3 * LARGE_LEASE_KEYS;
  const keyOf = (i = random.int(0, KEYS)): string => `${i % 9 === 0 ? "locks/x" : "k"}/${10_000 + i}`;
  const never = lazyStore();
  const sometimes = lazyStore();
  const eager = lazyStore();
  const apply = (op: WriteOp): void => {
    const [result, ...others] = [never, sometimes].map((store) => JSON.stringify(store.apply(op, BY)));
    // Cluster version 1 revokes a lease key by key.
    others.push(JSON.stringify(eager.apply(op, op[0] === OpKind.revoke ? { ...BY, rules: 1 } : BY)));
    if (others.some((other) => other !== result)) expect(others, JSON.stringify(op)).toEqual([result, result]);
    while (eager.work());
  };
  for (let round = 0; round < 8; round++) {
    const lease = random.int(1, 2);
    apply(random.next() < 0.5 ? [OpKind.grant, lease, 1000] : [OpKind.putFor, keyOf(), "", lease, 1000]);
    const first = random.int(0, 1500);
    const step = random.int(1, 2);
    for (let i = 0; i < LARGE_LEASE_KEYS + 500; i++) apply([OpKind.put, keyOf(first + i * step), "", lease]);
    for (let i = 0; i < 40; i++) {
      const from = random.int(0, KEYS);
      const range = [
        OpKind.deleteRange,
        "",
        keyOf(9 * Math.floor(from / 9) + 1),
        `k/${10_000 + from + (i % 10 === 0 ? 900 : 9)}`,
      ] as const;
      const ops: WriteOp[] = [
        range,
        [OpKind.transaction, [], [range, [OpKind.put, keyOf(), "", lease], [OpKind.put, "big", "x".repeat(101)]], []],
        [OpKind.transaction, [], [range, [OpKind.put, keyOf(from + 9), "", lease]], []],
        [OpKind.put, keyOf(), "plain"],
        [OpKind.put, keyOf(), "moved", 3 - lease],
        [OpKind.append, keyOf(), "x"],
        [OpKind.delete, keyOf()],
        [OpKind.putFor, `locks/x/${round}-${i}`, "", 100 + 100 * round + i, 1000, "locks/x/"],
      ];
      apply(i === 15 ? [OpKind.revoke, random.int(1, 2)] : ops[random.int(0, ops.length - 1)]!);
      if (random.next() < 0.05) sometimes.work();
    }
    if (round % 4 === 3) await sometimes.restore(chunksOf(sometimes));
    const [expected, ...others] = [eager, never, sometimes].map((store) =>
      JSON.stringify([store.size, ...store.entries()]),
    );
    expect(others.map((other) => other === expected)).toEqual([true, true]);
  }
  for (const store of [never, sometimes]) {
    while (store.work());
    expect([store.bytes, store.leases.rows()]).toEqual([eager.bytes, eager.leases.rows()]);
  }
});
