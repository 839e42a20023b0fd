// In a mixed cluster both releases apply the same log. This feeds random commands to both stores and compares every
// result. It does so at each cluster version, because a store also replays the logs of earlier ones.
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";

import { expect } from "vitest";

import { KvStore, OpKind, QueryKind, type Query, type WriteOp } from "../../kvraft/internal.js";
import { SeededRandom } from "../../runtime/index.js";
import { randomKeyQuery, randomKeyWrites } from "../harness/random-keys.js";
import { randomQuery, randomWrites } from "../harness/random-writes.js";
import { byDepth, SEED } from "../harness/runner/depth.js";
import { pinned, testVariants } from "../harness/runner/variants.js";
import { stamped } from "../harness/stamped-store.js";
import { RandomCommands } from "../stored/random-commands.js";
import { latest, LATEST } from "./build.js";

const copyOf = (store: KvStore): Uint8Array[] => Array.from(store.snapshot(), (part) => new Uint8Array(part));

function releasedStore(): KvStore {
  const exported = latest.load(join(latest.directory, "dist/kvraft/internal.js")) as { KvStore: typeof KvStore };
  return new exported.KvStore();
}

/** Equal results pass, and Node finds that out much faster than vitest. */
function expectEqual(is: unknown, was: unknown, call: unknown): void {
  if (!isDeepStrictEqual(is, was)) expect(is, JSON.stringify(call)).toEqual(was);
}

/**
 * Answers a query as a client sees it. A page of a list may end early, and the client then reads on up to its limit.
 */
function answerOf(store: KvStore, query: Query): unknown {
  const answer = store.query(query);
  if (query[0] !== QueryKind.list) return answer;
  const [revision, rows, more] = answer;
  const [kind, prefix, , to, limit, keysOnly] = query;
  if (!more || rows.length === limit) return answer;
  const rest = answerOf(store, [kind, prefix, `${rows.at(-1)[0]}\0`, to, limit - rows.length, keysOnly, revision]);
  return [revision, [...rows, ...rest[1]], rest[2]];
}

/** The title shows the case's own seed, which also chooses its limits. TEST_SEED shifts all of them. */
const randomOf = (seed: number): SeededRandom => new SeededRandom(SEED - 1 + seed);

const VERSIONS = Array.from({ length: LATEST.clusterVersion }, (_, i) => i + 1);
const WITH_DIGESTS = VERSIONS.filter((version) => version >= 3);
/** Every cluster runs at this version. The others only replay old logs. */
const IN_FORCE = pinned(`cluster version ${LATEST.clusterVersion} `);

const withSeeds = (versions: readonly number[], ...seeds: number[]) =>
  versions.flatMap((version) => seeds.map((seed) => [version, seed] as const));

testVariants([...withSeeds([1], 4, 6), ...withSeeds(VERSIONS, 2, 3)])(
  "both stores stay equal at cluster version %i (seed %i)",
  IN_FORCE,
  async (rules, seed) => {
    const random = randomOf(seed);
    const stores = [releasedStore(), new KvStore()] as const;
    // A server lets its store defer work.
    for (const store of stores) store.hooks.onWork = () => {};
    const limits = {
      valueBytes: 200,
      stateBytes: seed % 2 === 0 ? 200_000 : Infinity,
      keys: Infinity,
      historyBytes: 1e9,
    };
    const rounds = byDepth(150, 1500);
    for (let round = 1; round <= rounds; round++) {
      for (const op of randomWrites(random)) {
        const [was, is] = stores.map((store) => store.apply(op, { rules, limits }));
        expectEqual(is, was, op);
      }
      const query = randomQuery(random, stores[0].revision, false);
      // An ended lease shows its terms until the replica has collected it, which each does at its own pace.
      const [kind, key] = query;
      const mayHaveEnded = kind === QueryKind.entry && stores[0].query([kind, key, 0]).length === 2;
      const compared = (answer) => (mayHaveEnded ? answer.slice(0, 2) : answer);
      expectEqual(compared(answerOf(stores[1], query)), compared(stores[0].query(query)), query);
      if (random.next() < 0.05) for (const store of stores) store.work?.();
      if (round % (rounds / 3) !== 0) continue;
      // Each restores the other's snapshot.
      const snapshots = stores.map(copyOf).reverse();
      for (const [i, store] of stores.entries()) await store.restore(snapshots[i]!);
      expect([stores[1].bytes, stores[1].leases.size]).toEqual([stores[0].bytes, stores[0].leases.size]);
    }
  },
);

testVariants(withSeeds(VERSIONS, 1, 2))(
  "keys of all planes have the same order and size at cluster version %i (seed %i)",
  IN_FORCE,
  async (rules, seed) => {
    const random = randomOf(seed);
    const stores = [releasedStore(), new KvStore()] as const;
    const limits = { valueBytes: 200, stateBytes: seed === 1 ? Infinity : 100_000, keys: Infinity, historyBytes: 1e9 };
    const rounds = byDepth(120, 600);
    for (let round = 1; round <= rounds; round++) {
      for (const op of randomKeyWrites(random)) {
        const [was, is] = stores.map((store) => store.apply(op, { rules, limits }));
        expectEqual(is, was, op);
      }
      const query = randomKeyQuery(random, stores[0].revision);
      expectEqual(stores[1].query(query), stores[0].query(query), query);
      if (round % (rounds / 3) !== 0) continue;
      const snapshots = stores.map(copyOf).reverse();
      // Each replica collects deleted keys at its own pace, and they count until then.
      for (const store of stores) store.collectAll?.();
      const [was, is] = stores.map((store) => [store.bytes, Array.from(store.entries(), ({ key }) => key)]);
      expect(is).toEqual(was);
      for (const [i, store] of stores.entries()) await store.restore(snapshots[i]!);
    }
  },
);

testVariants(withSeeds(WITH_DIGESTS, 1, 2, 3))(
  "both stores agree on TTLs, digests and a full heap at cluster version %i (seed %i)",
  IN_FORCE,
  async (rules, seed) => {
    const random = randomOf(seed);
    const stores = [releasedStore(), new KvStore()] as const;
    for (const store of stores) store.hooks.onWork = () => {};
    const limits = { valueBytes: 200, stateBytes: 1e9, heapBytes: seed * 110_000, keys: Infinity, historyBytes: 1e6 };
    const digestOf = (store: KvStore): string =>
      Array.from(store.canonicalSnapshot(), (chunk) => Buffer.from(chunk).toString("hex")).join("");
    const rounds = byDepth(400, 1500);
    for (let round = 1; round <= rounds; round++) {
      const key = `a/${random.int(0, 6)}`;
      const ttl: WriteOp = [OpKind.putFor, key, "ttl", random.int(1, 12), 1000];
      for (const op of round % 5 === 0 ? [ttl] : randomWrites(random)) {
        const [was, is] = stores.map((store) => store.apply(stamped(op, round), { rules, limits }));
        expectEqual(is, was, op);
      }
      if (round % 20 === 0) expect(digestOf(stores[1]) === digestOf(stores[0]), `round ${round}`).toBe(true);
      if (random.next() < 0.05) stores[random.int(0, 1)]!.work();
      if (round % (rounds / 5) !== 0) continue;
      const snapshots = stores.map(copyOf).reverse();
      for (const [i, store] of stores.entries()) await store.restore(snapshots[i]!);
    }
  },
);

testVariants(withSeeds(VERSIONS, 1))(
  "both stores agree on every kind of command, key and value at cluster version %i (seed %i)",
  IN_FORCE,
  async (rules, seed) => {
    const random = randomOf(seed);
    const commands = new RandomCommands(random);
    const stores = [releasedStore(), new KvStore()] as const;
    const limits = { valueBytes: 20_000, stateBytes: 50_000, keys: 20, historyBytes: 1e6 };
    const rounds = byDepth(600, 6000);
    for (let round = 1; round <= rounds; round++) {
      const op = commands.next(rules, "alone");
      const [was, is] = stores.map((store) => store.apply(op, { rules, limits }));
      expectEqual(is, was, `round ${round}`);
      if (round % 20 !== 0) continue;
      for (const key of commands.keys) expectEqual(stores[1].query(key), stores[0].query(key), key);
      if (round % (rounds / 3) !== 0) continue;
      const snapshots = stores.map(copyOf).reverse();
      for (const [i, store] of stores.entries()) await store.restore(snapshots[i]!);
    }
  },
);
