import { describe, expect, test } from "vitest";

import { LockQueue, type LockStore } from "../../../kvraft/client/locks/lock.js";
import { RenewedLeases } from "../../../kvraft/client/leases/renewed-leases.js";
import {
  type Clerk,
  type KVServer,
  KvStore,
  makeClerk,
  OpKind,
  startKVServer,
  type WriteOp,
} from "../../../kvraft/internal.js";
import { LeaseExpiry } from "../../../kvraft/server/lease-expiry.js";
import type { Leases } from "../../../kvraft/store/leases/leases.js";
import { type Clock, TimeoutError } from "../../../runtime/index.js";
import { Client, NO_LIMITS } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import type { Subject } from "../../../tools/labs/subject.js";
import { PAXOS, RAFT } from "../../../tools/labs/subjects.js";
import { SEED } from "../../harness/runner/depth.js";
import { stamped } from "../../harness/stamped-store.js";

const seed = SEED;

interface LeaseStory {
  readonly clerk: Clerk;
  readonly clock: Clock;
  readonly cluster: ServiceCluster<KVServer>;
  readonly restart: () => Promise<void>;
}

const storyOn =
  (engine: Subject) =>
  (tell: (story: LeaseStory) => Promise<void>, maxRaftState = -1) =>
  () =>
    simulate({ seed, limitMs: 1e12 }, async (runtime) => {
      const cluster = new ServiceCluster(runtime, 3, (context) =>
        startKVServer({ ...context, maxRaftState, runtime, engine: (options) => engine.make(options) }),
      );
      const newClerk = () => makeClerk(cluster.clientEnds(), { runtime });
      const restart = async (): Promise<void> => {
        cluster.shutdownAll();
        cluster.startAll();
        cluster.heal();
        await cluster.leader();
      };
      await tell({ clerk: newClerk(), clock: runtime.clock, cluster, restart });
    });

/** A leader whose proposals are never committed. */
function leaderOf(clock: Clock, leases: () => Leases): { ended: number[]; expiry: LeaseExpiry } {
  const ended: number[] = [];
  const propose = (op: readonly unknown[]) =>
    new Promise(() => op[0] === OpKind.expire && ended.push(...(op[2] as number[])));
  const state = { leadingTerm: () => 1, readBarrier: async () => {} };
  const expiry = new LeaseExpiry({ clock, leases, ...state, propose, replica: { isReadable: true } });
  leases().listener = expiry;
  expiry.startOrStop();
  return { ended, expiry };
}

test("a lease whose expiry is in the log cannot be renewed, however late that entry commits", () =>
  simulate({ seed }, async ({ clock }) => {
    const leases = new KvStore().leases;
    const { ended } = leaderOf(clock, () => leases);
    leases.grant({ id: 7, ttlMs: 1000, isDedicated: false, owner: undefined }, /* getsKeepAlives */ true);
    await clock.sleep(900);
    expect(leases.renew(7)).toBe(1000);
    await clock.sleep(900);
    expect(ended).toEqual([]);
    await clock.sleep(200);
    expect(ended).toEqual([7]);
    expect(leases.renew(7)).toBe(0);
    await clock.sleep(60_000);
    expect(ended).toEqual([7]);
  }));

test("a leader that restores its state after its election expires the leases in it", () =>
  simulate({ seed }, async ({ clock }) => {
    let leases = new KvStore().leases;
    const { ended, expiry } = leaderOf(clock, () => leases);
    const restored = new KvStore().leases;
    restored.grant({ id: 8, ttlMs: 1000, isDedicated: false, owner: undefined }, /* getsKeepAlives */ true);
    restored.listener = expiry;
    leases = restored;
    expiry.onReplaced();
    await clock.sleep(1100);
    expect(ended).toEqual([8]);
  }));

test("a TTL whose shard has lost the TTL clock ends although the leader's first checkpoint is refused", () =>
  simulate({ seed }, async ({ clock }) => {
    const store = new KvStore();
    store.apply(stamped([OpKind.putFor, "session", "", 7, 1000], 86_400_000), { rules: 3, limits: NO_LIMITS });
    store.leases.ttlClock.set(0, 0);
    let proposals = 0;
    const propose = async (op: unknown) => {
      await clock.sleep(1);
      if (++proposals === 1) throw new TimeoutError("the leader is overloaded");
      return store.apply(op as WriteOp, { rules: 2, limits: NO_LIMITS });
    };
    const state = { leadingTerm: () => 1, readBarrier: async () => {} };
    const leases = () => store.leases;
    const expiry = new LeaseExpiry({ clock, leases, ...state, propose, replica: { isReadable: true } });
    store.leases.listener = expiry;
    expiry.startOrStop();
    await clock.sleep(900);
    expect(store.size).toBe(1);
    await clock.sleep(600);
    expect(store.size).toBe(0);
  }));

test("a waiter that is admitted late confirms its lease before it takes the lock", () =>
  simulate({ seed }, async (runtime) => {
    const { clock } = runtime;
    const ttlMs = 1000;
    const keys: string[] = [];
    const store: LockStore = {
      clock,
      leases: new RenewedLeases(runtime),
      newLease: () => keys.length + 1,
      join: async (_, key) => {
        const created = keys.push(key);
        return { created, ahead: created === 1 ? 1 : 0 };
      },
      // The first lease has expired, and its owner learns that late too.
      renew: async (lease) => {
        await clock.sleep(lease === 1 ? 2 * ttlMs : 1);
        return lease === 1 ? 0 : ttlMs;
      },
      delete: async () => true,
      list: async () => ({ entries: [], more: false }),
      // The reply takes longer than the lease's TTL.
      awaitPermit: () => clock.sleep(ttlMs).then(() => true),
      unique: () => `${keys.length}`,
    };
    const lock = await new LockQueue(store, "locks/job/").acquire("", { ttlMs }, "untilHeld");
    expect(lock?.token).toBe(2);
    await lock?.release();
  }));

test("a leader expires the leases of a snapshot that it restores after its election", () =>
  simulate({ seed }, async ({ clock }) => {
    const source = new KvStore();
    const store = new KvStore();
    source.apply([OpKind.grant, 8, 1000], { rules: 2, limits: NO_LIMITS });
    const { ended, expiry } = leaderOf(clock, () => store.leases);
    store.leases.listener = expiry;
    await store.restore(Array.from(source.snapshot(), (chunk) => new Uint8Array(chunk)));
    await clock.sleep(1100);
    expect(ended).toEqual([8]);
  }));

describe.each([RAFT, PAXOS])("$name", (engine) => {
  const story = storyOn(engine);

  test.each([-1, 300])("a TTL runs out across restarts, and never early (maxRaftState %i)", (maxRaftState) =>
    story(async ({ clerk, clock, restart }) => {
      await clerk.put("k", "v", { ttlMs: 20_000 });
      const putAt = clock.now();
      while ((await clerk.entry("k")) !== null) {
        expect(clock.now() - putAt).toBeLessThan(40_000);
        await clock.sleep(3000);
        await restart();
      }
      expect(clock.now() - putAt).toBeGreaterThan(20_000);
    }, maxRaftState)(),
  );

  test(
    "without wall clocks, time without a leader does not count",
    story(async ({ clerk, clock, cluster, restart }) => {
      await clerk.put("k", "v", { ttlMs: 10_000 });
      await clock.sleep(6000);
      cluster.shutdownAll();
      await clock.sleep(60_000);
      await restart();
      await clock.sleep(3500);
      expect(await clerk.get("k")).toBe("v");
      await clock.sleep(2500);
      expect(await clerk.entry("k")).toBeNull();
    }),
  );

  test(
    "a renewed lease has its whole TTL after every failover, and an abandoned one still runs out",
    story(async ({ clerk, clock, cluster, restart }) => {
      const keep = async (): Promise<unknown> => {
        const leader = cluster.clientEnds()[await cluster.leader()]!;
        const reply = await leader.call<[0, 0, number[]]>("KVServer.Ask", [[[4, 7]], null]);
        return reply?.[2][0];
      };
      await new Client({ name: "KVServer", servers: cluster.clientEnds(), runtime: cluster.runtime }).submit([
        7, 7, 10_000,
      ]);
      await clerk.put("k", "v", { lease: { id: 7 } });
      for (let failover = 0; failover < 4; failover++) {
        await restart();
        await clock.sleep(9000);
        expect(await keep()).toBe(10_000);
      }
      const renewedAt = clock.now();
      while ((await clerk.entry("k")) !== null) {
        expect(clock.now() - renewedAt).toBeLessThan(30_000);
        await restart();
        await clock.sleep(3000);
      }
      expect(clock.now() - renewedAt).toBeGreaterThan(10_000);
    }),
  );

  test(
    "refused transactions neither end nor extend a TTL",
    story(async ({ clerk, clock }) => {
      await clerk.put("bytes", new Uint8Array(1));
      await clerk.put("k", "v", { ttlMs: 3000 });
      for (const step of [
        ["append", "k", "x"],
        ["delete", "k"],
      ] as const) {
        await clock.sleep(1200);
        await expect(clerk.compare([], [step, ["append", "bytes", "x"]])).rejects.toMatchObject({ code: "NOT_TEXT" });
        expect(await clerk.get("k")).toBe("v");
      }
      await clock.sleep(1000);
      expect(await clerk.entry("k")).toBeNull();
    }),
  );

  test(
    "many equal TTLs expire in a few bounded entries, without an election",
    { tags: "slow" },
    story(async ({ clerk, clock, cluster, restart }) => {
      await Promise.all(Array.from({ length: 20_000 }, (_, i) => clerk.put(`k${i}`, "", { ttlMs: 5000 })));
      await restart();
      const leader = cluster.node(await cluster.leader());
      await clerk.put("stays", "");
      const before = leader.raft.status();
      let { keys } = leader.status();
      for (; keys > 1; { keys } = leader.status()) {
        await clock.sleep(1);
        expect(keys - leader.status().keys).toBeLessThanOrEqual(4000);
      }
      const after = leader.raft.status();
      expect(after.term).toBe(before.term);
      expect(after.lastIndex - before.lastIndex).toBeLessThan(60);
    }),
  );
});

test("entries of an earlier leader that Paxos chooses late neither expire a lease nor advance the clock", () => {
  const store = new KvStore();
  const apply = (...op: unknown[]) => store.apply(op as never, { rules: 2, limits: NO_LIMITS });
  apply(OpKind.putFor, "k", "v", 7, 1000);
  apply(OpKind.checkpoint, 5, 100, []);
  apply(OpKind.checkpoint, 4, 9000, []);
  apply(OpKind.expire, 4, [7]);
  expect([store.size, store.leases.leaseClock.ms]).toEqual([1, 100]);
  apply(OpKind.expire, 5, [7]);
  expect(store.size).toBe(0);
});

test("a batch of expiries fits into the largest entry", { tags: "slow" }, () =>
  simulate({ seed }, async (runtime) => {
    const config = { maxEntryBytes: 2000 };
    const cluster = new ServiceCluster(runtime, 1, (context) =>
      startKVServer({ ...context, maxRaftState: -1, runtime, config }),
    );
    const clerk = makeClerk(cluster.clientEnds(), { runtime });
    for (let i = 0; i < 500; i++) await clerk.put(`k${i}`, "", { ttlMs: 60_000 });
    cluster.shutdownAll();
    cluster.startAll();
    cluster.heal();
    await runtime.clock.sleep(65_000);
    expect((await clerk.list("")).entries).toEqual([]);
  }),
);
