// @module-tag slow

// The time without a leader counts toward the TTL of a key, as far as a majority's wall clocks confirm it.
import { describe, expect, test } from "vitest";

import { KvStore, makeClerk, OpKind, QueryKind, startKVServer, isWriteOp } from "../../../kvraft/internal.js";
import type { Clerk, KVServer, KVServerOptions } from "../../../kvraft/internal.js";
import type { Clock, Runtime } from "../../../runtime/index.js";
import { Client, NO_LIMITS } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { PAXOS, RAFT } from "../../../tools/labs/subjects.js";
import { SEED } from "../../harness/runner/depth.js";
import { shardStory, type ShardScene } from "../../harness/sim/shard-story.js";

const EPOCH_MS = 1.9e12;
const HOUR_MS = 3_600_000;
const about = (ms: number) => expect.toSatisfy((found: number) => Math.abs(found - ms) < 1500);

interface World {
  readonly clerk: Clerk;
  readonly client: Client<unknown, unknown, unknown>;
  readonly clock: Clock;
  readonly cluster: ServiceCluster<KVServer>;
  /** How far each server's wall clock is ahead. */
  readonly errors: number[];
  /** Stops all servers for a while, and starts them with these further options. */
  readonly outage: (ms: number, options?: Partial<KVServerOptions>) => Promise<void>;
  /** Lets time pass on all wall clocks, but on no monotonic clock. */
  readonly suspend: (ms: number) => void;
}

const story =
  (tell: (world: World) => Promise<void>, initial: Partial<KVServerOptions> = {}) =>
  () =>
    simulate({ seed: SEED, limitMs: 1e12 }, async (runtime) => {
      const { clock } = runtime;
      const errors = [0, 0, 0];
      let options = initial;
      let sleptMs = 0;
      const suspend = (ms: number): void => void (sleptMs += ms);
      const cluster = new ServiceCluster<KVServer>(runtime, 3, (context) => {
        const timeOfDay = (): number => EPOCH_MS + clock.now() + sleptMs + errors[context.me]!;
        return startKVServer({
          ...context,
          maxRaftState: -1,
          runtime: { ...runtime, timeOfDay, suspendedMs: () => sleptMs },
          ...options,
        });
      });
      const outage = async (ms: number, next = {}): Promise<void> => {
        cluster.shutdownAll();
        await clock.sleep(ms);
        options = { ...options, ...next };
        cluster.startAll();
        cluster.heal();
      };
      const client = new Client({ name: "KVServer", servers: cluster.clientEnds(), runtime });
      await tell({
        clerk: makeClerk(cluster.clientEnds(), { runtime }),
        client,
        clock,
        cluster,
        errors,
        outage,
        suspend,
      });
    });

const leftOf = async (clerk: Clerk, key: string) => (await clerk.entry(key))?.remainingMs;

describe.each([RAFT, PAXOS])("$name", (subject) => {
  const engine: KVServerOptions["engine"] = (options) => subject.make(options);

  test.each([-1, 300])("downtime counts for every kind of write, however short the runs (maxRaftState %i)", (size) =>
    story(
      async ({ clerk, outage }) => {
        const ttlMs = 50_000;
        await clerk.put("put", "", { ttlMs });
        await clerk.putIf("putIf", "", 0, { ttlMs });
        await clerk.increment("increment", 1, { ttlMs });
        await clerk.transaction((tx) => tx.put("tx", "", { ttlMs }));
        await clerk.put("touch", "");
        await clerk.touch("touch", ttlMs);
        await outage(30_000);
        const { entries } = await clerk.list("", { withTtl: true });
        expect(entries.map(({ remainingMs }) => remainingMs)).toEqual(Array(5).fill(about(20_000)));
        await outage(20_000);
        expect((await clerk.list("")).entries).toEqual([]);
      },
      { engine, maxRaftState: size },
    )(),
  );

  test(
    "each of several suspends counts once, also for a replica that was absent",
    story(
      async ({ clerk, clock, cluster, suspend }) => {
        const absent = ((await cluster.leader()) + 1) % 3;
        cluster.shutdown(absent);
        for (const key of ["a", "b", "c", "d"]) {
          await clerk.put(key, "", { ttlMs: 100_000 });
          suspend(30_000);
        }
        const { entries } = await clerk.list("", { withTtl: true });
        expect(entries.map(({ remainingMs }) => remainingMs)).toEqual([10_000, 40_000, 70_000].map(about));
        cluster.start(absent);
        cluster.heal();
        await clock.sleep(2000);
        await cluster.nodes[await cluster.leader()]!.raft.transferLeadership(absent);
        expect(await leftOf(clerk, "c")).toEqual(about(38_000));
      },
      { engine, maxRaftState: 300 },
    ),
  );

  test(
    "the first write after an outage finds no overdue key",
    story(
      async ({ clerk, outage }) => {
        await clerk.increment("n", 5, { ttlMs: 3000 });
        await outage(5000);
        expect(await clerk.increment("n", 1, { ttlMs: 3000 })).toBe(1);
      },
      { engine },
    ),
  );
});

test(
  "neither a read nor a follower's read index comes before the last of many overdue keys has expired",
  story(
    async ({ clerk, client, cluster, outage }) => {
      await Promise.all(Array.from({ length: 600 }, (_, i) => clerk.put(`k${i}`, "", { ttlMs: 9000 })));
      await outage(10_000, { config: { maxEntryBytes: 600 } });
      const keysAtIndex = client
        .query([QueryKind.readIndex])
        .then(() => Math.min(...cluster.nodes.map((node) => node!.status().keys)));
      const [{ entries }] = await Promise.all([clerk.list(""), keysAtIndex]);
      expect([entries, await keysAtIndex]).toEqual([[], 0]);
    },
    { maxRaftState: 2000 },
  ),
);

test.each([0, 1, 2])("the wrong clock of server %i neither shortens nor stops a TTL", (wrong) =>
  story(async ({ clerk, clock, errors, outage }) => {
    errors[wrong] = -HOUR_MS;
    await clerk.put("k", "", { ttlMs: 100_000 });
    const putAt = clock.now();
    for (const errorMs of [0, HOUR_MS, -HOUR_MS]) {
      errors[wrong] = errorMs;
      await outage(20_000);
      const leftMs = await leftOf(clerk, "k");
      expect(leftMs).toEqual(about(100_000 - (clock.now() - putAt)));
    }
  })(),
);

test(
  "a bare majority counts only the time that both its clocks confirm",
  story(async ({ clerk, cluster, errors, outage }) => {
    await clerk.put("k", "", { ttlMs: 100_000 });
    errors[0] = HOUR_MS;
    await outage(20_000);
    cluster.shutdown(2);
    expect(await leftOf(clerk, "k")).toEqual(about(79_500));
  }),
);

test(
  "a leader whose machine was paused does not go by the clocks that it polled in an earlier term",
  story(async ({ clerk, clock, cluster, errors, outage }) => {
    await clerk.put("earlier", "", { ttlMs: 100 });
    await clock.sleep(500);
    const paused = await cluster.leader();
    const [next, down] = cluster.all.filter((server) => server !== paused) as [number, number];
    await cluster.nodes[paused]!.raft.transferLeadership(next);
    await clock.sleep(100);
    // Both clocks of a paused machine stand still, so it only sees that the others are ahead.
    errors[next] = errors[down] = HOUR_MS;
    cluster.shutdown(down);
    await cluster.nodes[next]!.raft.transferLeadership(paused);
    await clerk.put("k", "", { ttlMs: 100_000 });
    await outage(0);
    expect(await leftOf(clerk, "k")).toEqual(about(99_500));
  }),
);

describe.each([-1, 300])("wall-clock deadlines (maxRaftState %i)", (maxRaftState) => {
  const ttlMs = 100_000;
  const scenario = (tell: (world: World) => Promise<void>, options = {}) => story(tell, { maxRaftState, ...options });

  test(
    "clocks that are behind at a start or in a run cost no key",
    scenario(async ({ clerk, clock, errors, outage }) => {
      await clerk.put("k", "", { ttlMs });
      const endsAt = clock.now() + ttlMs;
      for (const pass of [() => outage(5000), () => clock.sleep(2000)]) {
        errors.fill(-HOUR_MS);
        await pass();
        await clerk.put("other", "", { ttlMs });
        errors.fill(0);
        await outage(5000);
        expect(await leftOf(clerk, "k")).toEqual(about(endsAt - clock.now()));
      }
    }),
  );

  test(
    "after clocks were ahead, downtime counts, and is never given back",
    scenario(async ({ clerk, clock, errors, outage }) => {
      errors.fill(HOUR_MS);
      await clerk.put("ahead", "", { ttlMs });
      await clock.sleep(10);
      errors.fill(0);
      await clerk.put("k", "", { ttlMs });
      for (const errorMs of [0, -HOUR_MS]) {
        errors.fill(errorMs);
        await outage(20_000);
        expect([await leftOf(clerk, "ahead"), await leftOf(clerk, "k")]).toEqual([about(ttlMs), about(79_500)]);
      }
    }),
  );

  test(
    "clocks that are ahead only within a run cost no key",
    scenario(async ({ clerk, clock, errors, outage }) => {
      await clerk.put("k", "", { ttlMs });
      errors.fill(HOUR_MS);
      await clock.sleep(3000);
      errors.fill(0);
      await outage(10_000);
      expect(await leftOf(clerk, "k")).toEqual(about(86_500));
    }),
  );

  test(
    "downtime counts when clocks are corrected after the start",
    scenario(async ({ clerk, clock, errors, outage }) => {
      await clerk.put("old", "", { ttlMs });
      errors.fill(-HOUR_MS);
      await outage(20_000);
      await clerk.put("new", "", { ttlMs });
      errors.fill(0);
      await clock.sleep(3000);
      expect([await leftOf(clerk, "old"), await leftOf(clerk, "new")]).toEqual([about(76_500), about(97_000)]);
    }),
  );

  test(
    "a suspend counts at once for keys, and not for leases",
    scenario(async ({ clerk, client, errors, outage, suspend }) => {
      await client.submit([OpKind.grant, 8, 5000]);
      await clerk.put("leased", "", { lease: { id: 8 } });
      await clerk.put("long", "", { ttlMs });
      await clerk.put("short", "", { ttlMs: 5000 });
      suspend(30_000);
      expect(await clerk.read("short")).toBeNull();
      await clerk.put("new", "", { ttlMs });
      errors.fill(-HOUR_MS);
      await outage(0);
      const { entries } = await clerk.list("", { withTtl: true });
      expect(entries.map(({ remainingMs }) => remainingMs)).toEqual([5000, 70_000, ttlMs].map(about));
    }),
  );

  test(
    "an idle leader notices a suspend",
    scenario(async ({ clerk, clock, cluster, suspend }) => {
      await clerk.put("k", "", { ttlMs });
      suspend(HOUR_MS);
      await clock.sleep(1500);
      expect(cluster.nodes.map((node) => node!.status().keys)).toEqual([0, 0, 0]);
    }),
  );

  test(
    "downtime that a leader has ignored does not count later",
    scenario(async ({ clerk, clock, outage, suspend }) => {
      await clerk.put("k", "", { ttlMs });
      await outage(HOUR_MS, { ttlIgnoresDowntime: true });
      await clock.sleep(1500);
      suspend(HOUR_MS);
      await outage(0, { ttlIgnoresDowntime: false });
      expect(await leftOf(clerk, "k")).toEqual(about(99_000));
      await outage(20_000);
      expect(await leftOf(clerk, "k")).toEqual(about(78_500));
    }),
  );
});

test(
  "locks, leases and the leases of etcd's API keep their grace",
  story(async ({ client, clerk, outage }) => {
    await client.submit([OpKind.putFor, "locks/l/a", "", 7, 5000, "locks/l/"]);
    await client.submit([OpKind.grant, 8, 5000]);
    await client.submit([OpKind.etcdGrant, 9, 5000, ""]);
    for (const id of [8, 9]) await clerk.put(`leased/${id}`, "", { lease: { id } });
    await clerk.put("ttl", "", { ttlMs: 5000 });
    await outage(HOUR_MS);
    const { entries } = await clerk.list("", { withTtl: true });
    expect(entries.map(({ remainingMs }) => remainingMs)).toEqual(Array(3).fill(about(5000)));
  }),
);

test(
  "with ttlIgnoresDowntime no key counts it, and each still runs out",
  story(async ({ clerk, clock, outage }) => {
    await clerk.put("before", "", { ttlMs: 10_000 });
    await outage(HOUR_MS, { ttlIgnoresDowntime: true });
    await clerk.put("after", "", { ttlMs: 10_000 });
    for (const count of [2, 2, 0]) {
      await outage(HOUR_MS);
      expect((await clerk.list("")).entries).toHaveLength(count);
      await clock.sleep(7000);
    }
  }),
);

test("the stamp of an earlier leader moves no clock, and no client may send a stamp", () => {
  const store = new KvStore();
  const apply = (...op: unknown[]) => store.apply(op as never, { rules: 3, limits: NO_LIMITS });
  apply(OpKind.checkpoint, 5, 0, [], [5, 100, EPOCH_MS]);
  apply(OpKind.put, "k", "", 7, 1000, [4, 9000, EPOCH_MS - 1]);
  expect(store.leases.ttlClock).toMatchObject({ ms: 100, wallMs: EPOCH_MS, leaseCount: 0 });
  expect(isWriteOp([OpKind.put, "k", "", 7, 1000, [5, 9000, 1]])).toBe(false);
});

describe("a sharded store", () => {
  const outage = async (scene: ShardScene, name: string, ms: number): Promise<void> => {
    const group = scene.groups[name]!;
    group.shutdownAll();
    await scene.runtime.clock.sleep(ms);
    group.startAll();
    group.heal();
  };
  /** How far all wall clocks are ahead. */
  let errorMs = 0;
  const sharded = (tell: (scene: ShardScene) => Promise<void>) =>
    shardStory(
      async (scene) => {
        errorMs = 0;
        await scene.runtime.clock.sleep(1500);
        await tell(scene);
      },
      (_group, _me, runtime: Runtime) => ({
        runtime: { ...runtime, timeOfDay: () => EPOCH_MS + runtime.clock.now() + errorMs },
      }),
      1,
    );

  test(
    "downtime counts before and after a move",
    sharded(async (scene) => {
      const clerk = scene.clerk();
      await clerk.put("a/short", "", { ttlMs: 5000 });
      await clerk.put("a/long", "", { ttlMs: 20_000 });
      await outage(scene, "a", 6000);
      expect(await clerk.read("a/short")).toBeNull();
      await scene.move("a/long", "b");
      expect(await leftOf(clerk, "a/long")).toBeLessThan(14_000);
      await outage(scene, "b", 14_000);
      expect(await clerk.read("a/long")).toBeNull();
    }),
  );

  test(
    "a deadline survives a move, and back under clocks that are behind",
    sharded(async (scene) => {
      const { clock } = scene.runtime;
      const clerk = scene.clerk();
      await clerk.put("a/k", "", { ttlMs: 100_000 });
      const endsAt = clock.now() + 100_000;
      await outage(scene, "a", 6000);
      await scene.move("a/k", "b");
      expect(await leftOf(clerk, "a/k")).toEqual(about(endsAt - clock.now()));
      const slot = [...scene.groups["b"]!.nodes[0]!.group.slots.values()].find(({ store }) => store?.size === 1);
      expect(slot?.store?.leases.ttlClock.save()).toHaveLength(3);
      errorMs = -HOUR_MS;
      await scene.move("a/k", "a");
      errorMs = -HOUR_MS;
      await clock.sleep(2000);
      errorMs = 0;
      await outage(scene, "a", 6000);
      expect(await leftOf(clerk, "a/k")).toEqual(about(endsAt - clock.now()));
    }),
  );
});
