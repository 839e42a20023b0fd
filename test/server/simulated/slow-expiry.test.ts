// @module-tag slow
// TTLs and locks on whole nodes with the default settings, whose disks are slow or stalled.

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { openStore } from "../../../server/index.js";
import { SimDisk, simulate } from "../../../sim/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { describeVariants } from "../../harness/runner/variants.js";
import { withCluster } from "./slow-cluster.js";

/** Puts keys of which five expire each second, for 20 s. */
const putSessions = (clerk) =>
  Promise.all(Array.from({ length: 100 }, (_, i) => clerk.put(`session/${i}`, "", { ttlMs: 200 * (i + 1) })));

/** Repeats a call for 15 s, and returns the longest time that it took. */
async function slowestOf(clock, call) {
  let slowestMs = 0;
  for (const endMs = clock.now() + 15_000; clock.now() < endMs; await clock.sleep(100)) {
    const begun = clock.now();
    await call();
    slowestMs = Math.max(slowestMs, clock.now() - begun);
  }
  return slowestMs;
}

const STALL_MS = 30_000;

function stallDisks({ cluster, clock }) {
  for (const id of cluster.ids) cluster.machine(id).timing.hungUntil = clock.now() + STALL_MS;
}

/** Stalls the disks, and reads an overdue key together with others. */
async function expectOnlyOverdueReadsToWait(clerk, clock, stall) {
  await clerk.put("f/permanent", "p");
  await clerk.put("f/lasting", "l", { ttlMs: 600_000 });
  await clerk.put("f/brief", "b", { ttlMs: 1000 });
  stall();
  await clock.sleep(2500);
  expect(await clerk.get("f/brief")).toBe("b");
  await clock.sleep(1000);
  const overdue = Promise.all([clerk.get("f/brief"), clerk.entry("f/brief")]);
  const readOthers = async () =>
    expect(await Promise.all([clerk.get("f/permanent"), clerk.get("f/lasting")])).toEqual(["p", "l"]);
  expect(await slowestOf(clock, readOthers)).toBeLessThan(200);
  await clerk.put("f/brief", "later");
  expect(await overdue).toEqual(["", null]);
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  const options = { settings: { engine } };

  test("a get of a permanent key waits for no sync while other keys expire", () =>
    withCluster(options, async ({ client: { clerk }, clock, slowDown }) => {
      await putSessions(clerk);
      slowDown(700, 1, 2, 3);
      expect(await slowestOf(clock, () => clerk.get("k"))).toBeLessThan(100);
    }));

  test.each([550, 2000])("a put with a TTL is as fast as one without while keys expire (syncs of %i ms)", (syncMs) =>
    withCluster(options, async ({ cluster, client: { clerk }, clock, slowDown }) => {
      const other = cluster.connect().clerk;
      await other.put("k", "second");
      await putSessions(clerk);
      slowDown(syncMs, 1, 2, 3);
      const putMany = (writer, ttl) =>
        Promise.all(Array.from({ length: 30 }, (_, i) => writer.put(`new/${i}`, "", ttl)));
      const [withTtl, without] = await Promise.all([
        slowestOf(clock, () => putMany(clerk, { ttlMs: 3_600_000 })),
        slowestOf(clock, () => putMany(other, {})),
      ]);
      expect(withTtl).toBeLessThan(without + 1.5 * syncMs);
      expect(withTtl).toBeLessThan(4 * syncMs);
    }),
  );

  test.each([700, 1100, 2000])("a living holder keeps its first lock with syncs of %i ms", (syncMs) =>
    withCluster(options, async ({ cluster, clock, slowDown, keepWriting }) => {
      slowDown(syncMs, 1, 2, 3);
      void keepWriting();
      const lock = await cluster.connect().clerk.lock("door");
      await clock.sleep(25_000);
      expect(lock.signal.aborted).toBe(false);
    }),
  );

  test.each([false, true])(
    "only the reads of an overdue key wait for stalled disks (ttlIgnoresDowntime: %s)",
    (ttlIgnoresDowntime) =>
      withCluster({ settings: { engine, ttlIgnoresDowntime } }, (world) =>
        expectOnlyOverdueReadsToWait(world.client.clerk, world.clock, () => stallDisks(world)),
      ),
  );

  test("only the reads of an overdue key wait in a sharded store", () =>
    withCluster({ settings: { engine, groups: ["kv", "a"] } }, async (world) => {
      const { client, clock, pool } = world;
      await client.clerk.delete("k");
      await client.shards.init({ count: 2 });
      await client.shards.join("a", [pool.at(1), pool.at(2), pool.at(3)], { group: "a" });
      await expectOnlyOverdueReadsToWait(client.clerk, clock, () => stallDisks(world));
    }));

  test("only the reads of an overdue key wait in an embedded store", () =>
    simulate({ seed: SEED, limitMs: 600_000 }, async (simulated) => {
      const { clock } = simulated;
      // The direct read path needs `atTickEnd`.
      const atTickEnd = (run) => void clock.setTimeout(run, 0);
      const runtime = { ...simulated, atTickEnd, timeOfDay: () => 1.9e12 + clock.now() };
      let hungUntil = 0;
      const disk = new SimDisk(runtime, { latency: () => Math.max(0, hungUntil - clock.now()) }).mount();
      await using store = await openStore({ dataDir: "/data", disk, engine, runtime });
      await expectOnlyOverdueReadsToWait(store, clock, () => (hungUntil = clock.now() + STALL_MS));
    }));

  test("a waiting read does not see a later put of its clerk, even if the expiry is not in the log yet", () =>
    withCluster(options, async (world) => {
      const { clerk } = world.client;
      await putSessions(clerk);
      await clerk.put("brief", "first", { ttlMs: 2000 });
      stallDisks(world);
      await world.clock.sleep(5000);
      const [value] = await Promise.all([clerk.get("brief"), clerk.put("brief", "later")]);
      expect(value).toBe("");
    }));

  test("a mass expiry holds no read", () =>
    withCluster(options, async (world) => {
      const { clerk } = world.client;
      await Promise.all(Array.from({ length: 4500 }, (_, i) => clerk.put(`mass/${i}`, "v", { ttlMs: 1000 })));
      stallDisks(world);
      await world.clock.sleep(5000);
      expect(await clerk.get("mass/0", { timeoutMs: 100 })).toBe("v");
    }));

  test("a true pause hides expired keys on a slow disk", () =>
    withCluster({ ...options, nodes: 1 }, async ({ cluster, client: { clerk }, clock, slowDown }) => {
      await putSessions(clerk);
      await clerk.put("brief", "", { ttlMs: 7000 });
      slowDown(700, 1);
      await clock.sleep(4000);
      cluster.machine(1).pause();
      await clock.sleep(3500);
      cluster.machine(1).resume();
      expect((await clerk.list("brief")).entries).toEqual([]);
    }));
});
