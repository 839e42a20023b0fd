// @module-tag slow

// A full store still grants locks and leases and runs jobs, from a reserve that no other write can use.

import { expect, test } from "vitest";

import { OpKind } from "../../../../../kvraft/commands.js";
import { StepKind } from "../../../../../kvraft/etcd-commands.js";
import { ReserveShare } from "../../../../../kvraft/server/reserve-share.js";
import { reserveShareOf } from "../../../../../kvraft/server/reserve-shares.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { simulate } from "../../../../../sim/index.js";
import { SEED, seedsOf } from "../../../../harness/runner/depth.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { oneServer } from "../../../../harness/sim/distant-clerks.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";
import { shardedStory } from "../../../../harness/sim/sharded-nodes.js";

const FULL = { code: "STORE_FULL" };
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const countOk = async (calls: Promise<unknown>[]): Promise<number> =>
  (await Promise.allSettled(calls)).filter(({ status }) => status === "fulfilled").length;

/** Puts ever smaller keys, until not even the smallest one fits. */
async function fill(clerk, folder = "events"): Promise<void> {
  let count = 0;
  for (const bytes of [2000, 200, 0]) {
    const put = () => clerk.put(`${folder}/${count++}${"x".repeat(bytes)}`, "");
    while ((await countOk(range(20).map(put))) > 0);
  }
}

/** Uses each call that the reserve is for. The job then empties the store. */
async function expectReserve(clerk, folders = ["events"]): Promise<void> {
  const lock = await clerk.lock("door");
  const leader = await clerk.elect("scheduler", "me");
  const lease = await clerk.lease({ folder: folders[0] });
  await expect(clerk.put(`${folders[0]}/more`, "")).rejects.toMatchObject(FULL);
  await Promise.all([lock, leader, lease].map((each) => each.release()));

  const errors = [];
  const dues = [];
  await new Promise((resolve) => {
    const count = ({ dueMs }) => void (dues.push(dueMs) === 3 && resolve(job.close()));
    const job = clerk.every("prune", 200, count, { onError: (error) => resolve(errors.push(error)) });
  });
  expect(errors).toEqual([]);
  expect(await clerk.getJSON("every/prune/.schedule")).toMatchObject({ lastMs: dues[2] });

  for (const folder of folders) await clerk.deleteRange(`${folder}/`);
  await clerk.put(`${folders[0]}/more`, "");
}

describeVariants(ENGINE_NAMES)("with %s", (engine) => {
  test.each([
    ["keys", { maxKeys: 30 }],
    ["bytes", { maxStateBytes: 30_000 }],
    ["the heap", { maxMemoryBytes: 1 << 30 }],
  ])("a store at its limit on %s has a reserve, also under a new leader", (_, limit) =>
    withNodes(
      async (cluster) => {
        if ("maxMemoryBytes" in limit) for (const id of [1, 2, 3]) cluster.machine(id).heapBytes = 360_000;
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.delete("absent");
        await cluster.runtime.clock.sleep(1500);
        await fill(clerk);
        cluster.crash((await cluster.leader()).id);
        await expectReserve(clerk);
      },
      { settings: { engine, ...limit } },
    ),
  );

  test.each(seedsOf(3))("puts in flight beside locks stop at the limit, while leaders crash (seed %i)", (seed) =>
    withNodes(
      async (cluster) => {
        const { clock, random } = cluster.runtime;
        await cluster.startAll();
        const clerks = range(3).map(() => cluster.connect().clerk);
        const puts = [];
        const locks = [];
        for (const round of range(4)) {
          const { id } = await cluster.leader();
          for (const i of range(90)) {
            const clerk = clerks[i % 3];
            puts.push(countOk([clerk.put(`events/${round}/${i}`, "")]));
            if (i % 10 === 9) locks.push(countOk([clerk.lock(`${round}/${i}`, { ttlMs: 60_000 })]));
            if (i % 30 === 29) await clock.sleep(random.int(0, 3));
          }
          await clock.sleep(random.int(0, 60));
          cluster.crash(id);
          await cluster.start(id);
        }
        const sum = async (counts) => (await Promise.all(counts)).reduce((one, other) => one + other);
        const stored = await sum(puts);
        expect(await sum(locks)).toBe(36);
        expect((await clerks[0].list("events/")).entries).toHaveLength(stored);
        expect(stored).toBeGreaterThan(30);
        expect(stored).toBeLessThanOrEqual(40);
      },
      { seed, settings: { engine, maxKeys: 40 } },
    ),
  );
});

test("under backpressure, every lock gets the reserve and no put does", () =>
  simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
    const limits = { valueBytes: 1000, stateBytes: Infinity, keys: 10 };
    const server = oneServer(runtime, { limits, maxPendingBytes: 50 });
    const clerks = range(30).map(() => server.clerk({ delayMs: 0 }));
    const puts = clerks.flatMap((clerk, i) => range(3).map((j) => clerk.put(`events/${i}/${j}`, "x".repeat(60))));
    const locks = clerks.map((clerk, i) => clerk.lock(`door ${i}`));
    const [stored, held] = await Promise.all([countOk(puts), countOk(locks)]);
    expect(held).toBe(30);
    expect(stored).toBeLessThanOrEqual(10);
  }));

test("a store that is far above a lowered limit has a reserve", () =>
  withNodes(
    async (cluster) => {
      await cluster.start(1, { maxKeys: 600 });
      const { clerk } = cluster.connect();
      await Promise.all(range(600).map((i) => clerk.put(`events/${i}`, "")));
      cluster.crash(1);
      await cluster.start(1, { maxKeys: 10 });
      await expectReserve(clerk);
    },
    { nodes: 1 },
  ));

test("leases leave room for locks, and locks for jobs, and a restart adds no more", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await fill(clerk);
      const longTtl = { ttlMs: 600_000 };
      const takeLeases = () => countOk(range(200).map(() => clerk.lease(longTtl)));
      const takeLocks = (name) => countOk(range(200).map((i) => clerk.lock(`${name}/${i}`, longTtl)));

      // Half of the reserve is 64 KiB, and a lease counts as 400 bytes.
      expect(await takeLeases()).toBeOneOf([163, 164]);
      expect(await takeLocks("a")).toBeGreaterThan(50);
      cluster.crash(1);
      await cluster.start(1);
      expect([await takeLeases(), await takeLocks("b")]).toEqual([0, 0]);
      await new Promise((resolve, onError) => void clerk.every("prune", 200, resolve, { onError }));
    },
    { nodes: 1, settings: { maxStateBytes: 30_000 } },
  ));

test("a lock in a store with room takes no settings entries", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "");
      // The first lease also starts the lease clock.
      await clerk.lock("first");
      await clerk.put("k", "");
      const before = kvOf(cluster, 1).lastIndex;
      await clerk.lock("door");
      expect(kvOf(cluster, 1).lastIndex - before).toBe(1);
    },
    { nodes: 1, settings: { maxStateBytes: 1 << 20, maxKeys: 1000 } },
  ));

test(
  "each group of a sharded store has a reserve",
  shardedStory(
    async (nodes) => {
      const { clerk } = await nodes.startStore();
      const folders = range(30).map((i) => `events${i}`);
      for (const folder of folders) await fill(clerk, folder);
      await expectReserve(clerk, folders);
    },
    { maxKeys: 10 },
  ),
);

const etcdPut = (key: string, lease: number) => [StepKind.put, key, "", lease, 0];
const etcdTxn = (...steps) => [OpKind.etcdTxn, [], steps, []];
const transaction = (...keys) => [OpKind.transaction, [], keys.map((key) => [OpKind.put, key, ""]), []];

test.each([
  ["a key below locks/", [OpKind.put, "locks/door/state", ""], "ordinary"],
  ["a key below every/", [OpKind.put, "every/day/state", ""], "ordinary"],
  ["a key with a TTL", [OpKind.putFor, "locks/door/a", "", 1, 1000], "ordinary"],
  ["a key on a lease", [OpKind.put, "services/web", "", 1], "ordinary"],
  ["a transaction with a job's key and another", transaction("every/a/.last", "k"), "ordinary"],
  ["a job's progress", transaction("every/a/.last", "every/a/.schedule"), "job"],
  ["a reply to a clock poll", [OpKind.putFor, "every/a/.clock.x", "", 1, 1000], "job"],
  ["etcd's grant", [OpKind.etcdGrant, 255, 1000, ""], "lease"],
  ["etcd's lock", etcdTxn(etcdPut("door/ff", 255)), "lock"],
  ["etcd's key on a lease", etcdTxn(etcdPut("events/1", 255)), "ordinary"],
  ["etcd's lock with another key", etcdTxn(etcdPut("door/ff", 255), etcdPut("k", 0)), "ordinary"],
])("the share of %s", (_, op, share) => expect(reserveShareOf(op)).toBe(ReserveShare[share]));
