// Expiry keeps up with any number of writers. The clusters here have small log entries and distant peers, so that a few
// thousand writes are enough to outrun it.
import { describe, expect, test } from "vitest";

import { NotLeaderError } from "../../../consensus/index.js";
import { isCommandFor, servesLock, ttlsIn } from "../../../kvraft/command-table.js";
import { KvStore, makeClerk, OpKind, startKVServer, type WriteOp } from "../../../kvraft/internal.js";
import { LeaseExpiry } from "../../../kvraft/server/lease-expiry.js";
import { TtlThrottle } from "../../../kvraft/server/ttl-throttle.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { FIRST_SEEDS, FIXED_SEED, SEED } from "../../harness/runner/depth.js";
import { shardStory } from "../../harness/sim/shard-story.js";
import { etcdPut } from "../snapshots.js";

const TTL_MS = 200;
const TRIP_MS = 100;
/** Expiry then ends at most 4 × 25 leases in a trip, and the writers want to add twice as many. */
const WRITERS = 200;

const distant = ({ servers }, { clock }) => ({
  config: { maxEntryBytes: 300, electionTimeoutMinMs: 600, electionTimeoutMaxMs: 900 },
  maxRaftState: -1,
  servers: servers?.map((end) => ({ call: (...args) => clock.sleep(TRIP_MS).then(() => end.call(...args)) })),
});

test.each(FIRST_SEEDS)(
  "under busy writers, keys end within about a second, and neither writers nor locks stop (seed %i)",
  { tags: "slow" },
  (seed) =>
    simulate({ seed }, async (runtime) => {
      const { clock } = runtime;
      const cluster = new ServiceCluster(runtime, 3, (context) =>
        startKVServer({ ...context, runtime, ...distant(context, runtime) }),
      );
      const newClerk = () => makeClerk(cluster.clientEnds(), { runtime });
      const other = newClerk();
      await other.put("first", "", { ttlMs: 1 });
      const leader = cluster.node(await cluster.leader());
      const writtenAt = new Map<string, number>();
      const writes = Array.from({ length: WRITERS }, () => 0);
      for (const i of writes.keys()) {
        void (async (clerk) => {
          for (;;) {
            const key = `${i}/${writes[i]++}`;
            await clerk.increment(key, 1, { ttlMs: TTL_MS });
            writtenAt.set(key, clock.now());
          }
        })(newClerk());
      }
      const timeOf = async (call: () => Promise<unknown>): Promise<number> => {
        const begun = clock.now();
        await call();
        return clock.now() - begun;
      };
      const lags: number[] = [];
      const before = await clock.sleep(2500).then(() => [...writes]);
      while (lags.length < 8) {
        const ages = [...leader.store.entries()].map(({ key }) => clock.now() - (writtenAt.get(key) ?? Infinity));
        expect(Math.max(...ages) - TTL_MS).toBeLessThan(1200);
        lags.push(leader.status().expiryLagMs!);
        expect(await timeOf(async () => (await other.lock("door")).release())).toBeLessThan(3 * TRIP_MS);
        expect(await timeOf(() => other.put("plain", ""))).toBeLessThan(2 * TRIP_MS);
      }
      if (seed === FIXED_SEED) expect(Math.max(...lags)).toBeGreaterThan(300);
      expect(writes.filter((count, i) => count < before[i] + 3)).toEqual([]);
    }),
);

test(
  "the shards of a group share one throttle",
  { tags: "slow" },
  shardStory(
    async (scene) => {
      const { clock } = scene.runtime;
      const clerk = scene.clerk();
      await clerk.put("first/key", "");
      const leader = await scene.leaderOf("a");
      await Promise.all(Array.from({ length: 20 }, (_, i) => clerk.put(`${i}/key`, "", { ttlMs: 1000 })));
      const { throttle } = leader.host.context;
      const admit = throttle.admit.bind(throttle);
      const seen: WriteOp[] = [];
      throttle.admit = (ops) => (seen.push(...ops), admit(ops));
      throttle.report("another shard", true);
      const put = clerk.put("late/key", "", { ttlMs: 60_000 });
      await clock.sleep(500);
      expect([seen.map(ttlsIn), leader.status().keys]).toEqual([[1], 21]);
      // The expiry of the other keys pays for the write.
      await put;
      expect(leader.status().expiryLagMs).toBeLessThan(100);
    },
    undefined,
    1,
  ),
);

test(
  "batches grow until expiry ends more leases in a trip than writers add, also those that are never throttled",
  { tags: "slow" },
  () =>
    simulate({ seed: SEED }, async ({ clock }) => {
      const store = new KvStore();
      const context = { rules: 4, limits: NO_LIMITS };
      const sizes: number[] = [];
      const propose = async (op) => {
        if (op[0] === OpKind.expire) sizes.push(op[2].length);
        await clock.sleep(TRIP_MS);
        return store.apply(op, context);
      };
      const state = { leadingTerm: () => 1, readBarrier: async () => {} };
      const expiry = new LeaseExpiry({
        clock,
        leases: () => store.leases,
        ...state,
        propose,
        replica: { isReadable: true },
      });
      store.leases.listener = expiry;
      for (let id = 1; id <= 18_000; id++) {
        store.apply([OpKind.grant, id, TTL_MS], context);
        if (id % 6000 === 0) await clock.sleep(TRIP_MS);
        if (id === 1) await clock.sleep(1);
      }
      await clock.sleep(TTL_MS + 2 * TRIP_MS);
      expect([Math.max(...sizes), store.leases.size, expiry.lagMs]).toEqual([3000, 0, 0]);
    }),
);

test.each([0, 1, 2, 3])(
  "a keep-alive on a slow log holds for the next leader, also if checkpoint %i is refused",
  (refused) =>
    simulate({ seed: SEED }, async ({ clock }) => {
      const store = new KvStore();
      const { leases } = store;
      const context = { rules: 4, limits: NO_LIMITS };
      const ttlMs = 60_000;
      const keptAt = new Map<number, number>();
      const shortened: number[] = [];
      let checkpoints = 0;
      const propose = async (op) => {
        await clock.sleep(1000);
        if (checkpoints++ === refused) throw new NotLeaderError(null);
        store.apply(op, context);
        for (const id of keptAt.keys()) {
          if (leases.remainingMs(leases.get(id)!, leases.leaseClock.ms) < ttlMs) shortened.push(id);
        }
      };
      const state = { leadingTerm: () => 1, readBarrier: async () => {} };
      // A checkpoint has room for three renewals.
      const log = { ...state, propose, maxEntryBytes: 36, isFenced: () => true, replica: { isReadable: true } };
      const expiry = (leases.listener = new LeaseExpiry({ clock, leases: () => leases, ...log }));
      const holders = Array.from({ length: 20 }, async (_, i) => {
        const id = i + 1;
        store.apply([OpKind.grant, id, ttlMs], context);
        await clock.sleep(200 * id);
        for (let wait = expiry.logRenewals([id]); wait !== null; wait = expiry.logRenewals([id])) await wait;
        keptAt.set(id, clock.now());
      });
      await Promise.all(holders);
      expect([keptAt.get(1), shortened]).toEqual([200, []]);
    }),
);

test.each([500, 1500])("an earlier leader's expiry that Paxos chooses after %i ms undoes no keep-alive", (delayMs) =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const store = new KvStore();
    const { leases } = store;
    const apply = (op) => store.apply(op, { rules: 4, limits: NO_LIMITS });
    const id = 7;
    apply([OpKind.checkpoint, 1, 0, []]);
    apply([OpKind.grant, id, 10_000]);
    const propose = (op) => clock.sleep(1000).then(() => apply(op));
    const state = { leadingTerm: () => 2, readBarrier: async () => {} };
    const log = { ...state, propose, isFenced: () => false, replica: { isReadable: true } };
    const expiry = (leases.listener = new LeaseExpiry({ clock, leases: () => leases, ...log }));
    expiry.startOrStop();
    await clock.sleep(delayMs);
    const isServed = expiry.logRenewals([id]) === null;
    apply([OpKind.expire, 1, [id]]);
    expect(isServed).toBe(leases.get(id) !== undefined);
  }),
);

describe("the throttle", () => {
  const ttl: WriteOp = [OpKind.put, "key", "", 1, TTL_MS];
  const ttls = (count: number): WriteOp[] => Array.from({ length: count }, () => ttl);

  /** Sends requests of these sizes while expiry is late. `admitted` lists those that have gone on. */
  function late(sizes: readonly number[], window = 1000) {
    const throttle = new TtlThrottle(window);
    const admitted: number[] = [];
    const permits: (() => void)[] = [];
    throttle.report(throttle, true);
    for (const size of sizes) {
      void throttle.admit(ttls(size))!.then((permit) => [admitted.push(size), permits.push(permit)]);
    }
    const after = async (event: () => void): Promise<number[]> => {
      event();
      await Promise.resolve();
      return admitted.splice(0);
    };
    return { throttle, permits, after };
  }

  test.each<[what: string, op: WriteOp, ttls: number, servesLock: boolean]>([
    ["a put", [OpKind.put, "key", ""], 0, false],
    ["a put with a TTL", ttl, 1, false],
    ["a putIf with a TTL", [OpKind.putIf, "key", "", 0, 1, TTL_MS], 1, false],
    ["an old client's put with a TTL", [OpKind.putFor, "key", "", 1, TTL_MS], 1, false],
    ["an increment with a TTL", [OpKind.increment, "key", 1, 1, TTL_MS], 1, false],
    ["a touch", [OpKind.touch, "key", 1, TTL_MS], 1, false],
    ["a transaction", [OpKind.transaction, [], [ttl, ttl], [ttl, [OpKind.delete, "key"]]], 3, false],
    ["a put on a lease", [OpKind.put, "key", "", 1], 0, false],
    ["a lock", [OpKind.putFor, "locks/a/1", "", 1, TTL_MS, "locks/a/"], 0, true],
    ["a lock's release", [OpKind.delete, "locks/a/1"], 0, true],
    ["a job's record", [OpKind.transaction, [], [[OpKind.put, "every/a/.last", ""]], []], 0, true],
    ["a grant", [OpKind.grant, 1, TTL_MS], 0, true],
    ["a revocation", [OpKind.revoke, 1], 0, true],
    ["a write of an etcd client", etcdPut("key"), 0, true],
  ])("holds %s only for its TTLs, and never beside a lock", (_, op, count, isForLock) => {
    expect([isCommandFor("alone", op), ttlsIn(op), servesLock(op)]).toEqual([true, count, isForLock]);
    const { throttle } = late([]);
    expect(throttle.admit([op, null]) !== null).toBe(count > 0);
    expect(throttle.admit([ttl, op]) === null).toBe(isForLock);
    expect(new TtlThrottle(1000).admit([op])).toBeNull();
  });

  test("gives writers half of what expiry gets, and small requests first", async () => {
    const { throttle, after } = late([100, 100, 100, 1]);
    expect(await after(() => {})).toEqual([]);
    expect(await after(() => throttle.report(throttle, true, 202))).toEqual([1, 100]);
    expect(await after(() => throttle.report(throttle, true, 2))).toEqual([100]);
    expect(await after(() => throttle.report(throttle, true, 198))).toEqual([]);
  });

  test("lets a request go whenever the log refuses an expiry", async () => {
    const { throttle, after } = late([100, 100]);
    for (let i = 0; i < 2; i++) expect(await after(() => throttle.onStalled())).toEqual([100]);
  });

  test("ends with a window of requests at a time, once expiry has caught up", async () => {
    const { throttle, permits, after } = late([100, 100, 100], 200);
    expect(await after(() => throttle.report(throttle, false))).toEqual([100, 100]);
    expect(await after(permits[0])).toEqual([100]);
    expect(throttle.isActive).toBe(false);
  });
});

test("expiry does not wait while writers fill the leader's limit of pending bytes", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const cluster = new ServiceCluster(runtime, 3, (context) =>
      startKVServer({ ...context, runtime, ...distant(context, runtime), maxPendingBytes: 1 }),
    );
    const clerks = Array.from({ length: 30 }, () => makeClerk(cluster.clientEnds(), { runtime }));
    await Promise.all(clerks.map((clerk) => clerk.put("plain", "")));
    await clerks[0].put("brief", "", { ttlMs: TTL_MS });
    for (const clerk of clerks) void clerk.put("plain", "");
    await runtime.clock.sleep(TTL_MS + 4 * TRIP_MS);
    expect(cluster.node(await cluster.leader()).store.query("brief")).toBeNull();
  }));
