// @module-tag slow
// Whole nodes with the default settings, on disks and links that stay slow.

import { describe, expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { openStore } from "../../../server/index.js";
import { findingsOf } from "../../../server/health/findings.js";
import { checkReadiness } from "../../../server/health/readiness.js";
import { allGroups } from "../../../server/protocol/status.js";
import { SimDisk, simulate } from "../../../sim/index.js";
import { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { silentLogger } from "../../../transport/index.js";
import { SEED, seedsOf } from "../../harness/runner/depth.js";
import { describeVariants, testVariants } from "../../harness/runner/variants.js";
import { Pool } from "../../harness/sim/pool.js";
import { LONG, withCluster } from "./slow-cluster.js";

/** Checks that all logs stop growing. A background task that always times out would repeat its write without end. */
async function expectRest({ running, runtime: { clock } }) {
  const logEnds = () => running.flatMap((node) => Object.values(allGroups(node.status())).map((g) => g.lastIndex));
  await clock.sleep(120_000);
  const settled = logEnds();
  await clock.sleep(30_000);
  expect(logEnds()).toEqual(settled);
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test.each([
    [0, 0, 2250],
    [400, 400, 6000],
    [500, 500, 6900],
    [700, 700, 9750],
    [1100, 0, 13_800],
    [3000, 0, 30_000],
    [3000, 3000, 30_000],
  ])("survivors whose syncs take %i and %i ms write again within %i ms", async (first, second, limitMs) => {
    const failOver = async ({ cluster, client, clock, leader, others, slowDown }) => {
      slowDown(first, others[0]);
      slowDown(second, others[1]);
      cluster.crash(leader);
      const begun = clock.now();
      await client.clerk.put("k", "later", LONG);
      return clock.now() - begun;
    };
    for (const seed of seedsOf(5)) {
      expect(await withCluster({ settings: { engine } }, failOver, seed), `seed ${seed}`).toBeLessThan(limitMs);
    }
  });

  test("a lone store opens, writes and closes with syncs of 3 s", () =>
    simulate({ seed: SEED, limitMs: 600_000 }, async (runtime) => {
      const disk = new SimDisk(runtime, { latency: (operation) => (operation === "sync" ? 3000 : 0) }).mount();
      for (const visits of [1, 2]) {
        await using store = await openStore({ dataDir: "/data", disk, engine, runtime });
        expect(await store.increment("visits")).toBe(visits);
      }
    }));

  test("a new cluster forms with syncs of 3 s", () =>
    simulate({ seed: SEED, limitMs: 600_000 }, async (runtime) => {
      const cluster = new NodeCluster(runtime, { settings: { engine } });
      for (const id of cluster.ids) cluster.machine(id).timing.extraSyncMs = 3000;
      await cluster.startAll();
      expect(await cluster.connect().clerk.increment("n")).toBe(1);
      await new Pool(cluster).named(1, 2, 3);
    }));

  /** Each call returns whether it has had its effect. */
  const CALLS = {
    transfer: async ({ client, others }) => (await client.transferLeadership(others[0], LONG)) === others[0],
    snapshot: async ({ client }) => (await client.snapshot(1, LONG)).groups.kv.snapshotIndex > 0,
    verify: async ({ client }) => (await client.verify(LONG)).isIntact,
    canStop: async ({ client }) => (await client.canStop(1, LONG)).canStop,
    users: async ({ client }) => typeof (await client.users.set("app", { read: [""] }, LONG)) === "string",
    async backup({ client }) {
      for await (const chunk of client.backup(LONG)) if (Buffer.from(chunk).includes("first")) return true;
      return false;
    },
    async replace({ cluster, client, leader }) {
      await cluster.join(4);
      return (await client.members.replace(leader, cluster.addressOf(4), LONG)).members.at(-1).id === 4;
    },
  };

  test.each(Object.keys(CALLS))("the operator's %s works under load with syncs of 3 s", (name) =>
    withCluster({ spares: 1, settings: { engine, maxRaftState: 2000 } }, async (world) => {
      world.slowDown(3000, 1, 2, 3, 4);
      void world.keepWriting();
      await world.clock.sleep(15_000);
      expect(await CALLS[name](world)).toBe(true);
    }),
  );

  test("a transfer works in an idle cluster, whose leader does not know that the disks are slow", () =>
    withCluster({ settings: { engine } }, async (world) => {
      world.slowDown(3000, 1, 2, 3);
      expect(await CALLS.transfer(world)).toBe(true);
    }));

  test.each([[[1, 2, 3]], [[1, 2]], [[2, 3]], [[1, 3]]])(
    "the first change of members works if nodes %j take 5 s for a sync",
    (slow) =>
      withCluster({ settings: { engine } }, async ({ client, slowDown }) => {
        // Before that change, each founder replaces a file, which takes several syncs.
        slowDown(5000, ...slow);
        expect((await client.members.remove(3, LONG)).members).toHaveLength(2);
      }),
  );

  test("a learner with a slow disk gets its vote in a busy cluster", () =>
    withCluster({ spares: 1, settings: { engine } }, async ({ cluster, client, slowDown, keepWriting }) => {
      slowDown(3000, 4);
      void keepWriting();
      await cluster.join(4);
      expect((await client.members.add(cluster.addressOf(4), LONG)).members.at(-1).role).toBe("voter");
    }));

  test("a shard moves with syncs of 3 s", () =>
    withCluster({ settings: { engine, groups: ["kv", "a", "b"] } }, async ({ client, pool, slowDown }) => {
      const servers = [1, 2, 3].map((id) => pool.at(id));
      await client.clerk.delete("k");
      await client.shards.init({ count: 2 });
      await client.shards.join("a", servers, { group: "a" });
      await client.clerk.put("f/k", "moved");
      slowDown(3000, 1, 2, 3);
      await client.shards.join("b", servers, { group: "b", ...LONG });
      await client.shards.leave("a", LONG);
      expect(await client.clerk.get("f/k")).toBe("moved");
    }));
});

test("with syncs of 3 s, another cluster joins a sharded store, gets its users, and replaces a node", () =>
  withCluster({ spares: 4 }, async ({ cluster, client, pool, slowDown }) => {
    await pool.found(4, 5, 6);
    await client.clerk.delete("k");
    for (const name of ["ada", "bob"]) await client.users.set(name);
    slowDown(3000, 1, 2, 3, 4, 5, 6, 7);
    await client.shards.init({ count: 2, ...LONG });
    await client.shards.join("a", [pool.at(4), pool.at(5), pool.at(6)], LONG);
    await client.users.set("eve", {}, LONG);
    await client.users.remove("ada", LONG);
    const ofGroup = pool.connect(4, 5);
    expect(await ofGroup.users.list()).toMatchObject([{ name: "bob" }, { name: "default" }, { name: "eve" }]);
    await pool.join(7, 4);
    expect((await ofGroup.members.replace(6, cluster.addressOf(7), LONG)).members.at(-1).id).toBe(7);
    await expectRest(cluster);
  }));

test("with syncs of 3 s, a node replaces its lost data", () =>
  withCluster({}, async ({ cluster, client, slowDown }) => {
    slowDown(3000, 1, 2, 3);
    cluster.crash(3);
    cluster.machine(3).disk.lose("/data/node-3/node.json");
    await cluster.start(3, { replaceLostData: true });
    await expectRest(cluster);
    expect((await client.members.list()).failuresTolerated).toBe(1);
    // The node repeats its request every second, and the repetitions must not become writes.
    expect(allGroups(cluster.node(1).status()).users.lastIndex).toBeLessThan(20);
  }));

test("with syncs of 3 s, the nodes of a sharded store change their secret", () =>
  withCluster({ spares: 3 }, async ({ cluster, client, clock, pool, slowDown }) => {
    await pool.found(4, 5, 6);
    await client.clerk.delete("k");
    await client.users.set("ada");
    await client.shards.init({ count: 2 });
    await client.shards.join("a", [pool.at(4), pool.at(5), pool.at(6)]);
    slowDown(3000, 1, 2, 3, 4, 5, 6);
    const secrets = { secret: "the second secret of the nodes", previousSecret: cluster.secret };
    for (const node of cluster.running) node.reload(secrets);
    await clock.sleep(60_000);
    expect(cluster.running.map((node) => node.status().previousSecret)).toEqual(Array(6).fill("removable"));
    await expectRest(cluster);
  }));

test("with syncs of 3 s, a group that is lost is abandoned", () =>
  withCluster({ spares: 3 }, async ({ cluster, client, pool, slowDown }) => {
    await pool.found(4, 5, 6);
    await client.clerk.delete("k");
    await client.shards.init({ count: 2 });
    await client.shards.join("a", [pool.at(4), pool.at(5), pool.at(6)]);
    await client.shards.join("b", [pool.at(1), pool.at(2), pool.at(3)]);
    slowDown(3000, 1, 2, 3);
    for (const id of [4, 5, 6]) cluster.crash(id);
    await client.shards.leave("a", { abandon: true, ...LONG });
    await expectRest(cluster);
  }));

test("a lock's holder gives up with a tenth of its TTL left, however slow the disks are", () =>
  withCluster({}, async ({ cluster, client, clock, leader, others, slowDown }) => {
    const lock = await client.clerk.lock("door", { ttlMs: 5000 });
    slowDown(3000, ...others);
    cluster.crash(leader);
    await clock.sleep(4500);
    expect(lock.signal.aborted).toBe(true);
  }));

describe("a short stall", () => {
  const settings = { electionTimeout: 5000 };
  /** Pauses a node that leads no system group, and returns another such node. */
  const pauseOne = ({ cluster, clock }, ms) => {
    const [paused, other] = cluster.ids.filter((id) => allGroups(cluster.node(id).status()).users.role !== "leader");
    cluster.machine(paused).pause();
    clock.setTimeout(() => cluster.machine(paused).resume(), ms);
    return other;
  };

  test("of a voter fails neither a change of members nor their list", () =>
    withCluster({ settings }, async (world) => {
      const { client, clock } = world;
      await clock.sleep(20_000);
      pauseOne(world, 3000);
      expect((await client.members.list()).members.map(({ problem }) => problem)).toEqual([null, null, null]);
      expect((await client.members.remove(pauseOne(world, 3000), { timeoutMs: 30_000 })).members).toHaveLength(2);
    }));

  test.each([undefined, 5000])("that lasts gives the refusal, not a timeout (timeoutMs %s)", (timeoutMs) =>
    withCluster({ settings }, async (world) => {
      await world.clock.sleep(20_000);
      const removal = world.client.members.remove(pauseOne(world, 600_000), { timeoutMs });
      await expect(removal).rejects.toMatchObject({
        code: "NO_MAJORITY",
        message: expect.stringContaining("only if it is gone for good"),
      });
    }),
  );

  test.each([false, true])("of its target does not fail a transfer (under load: %s)", (isLoaded) =>
    withCluster({}, async ({ cluster, client, clock, others: [target], keepWriting }) => {
      if (isLoaded) void keepWriting();
      cluster.machine(target).pause();
      clock.setTimeout(() => cluster.machine(target).resume(), 3000);
      expect(await client.transferLeadership(target)).toBe(target);
    }),
  );

  test("of a target that stays silent fails the transfer, not with a timeout", () =>
    withCluster({}, async ({ cluster, client, others: [target] }) => {
      cluster.machine(target).pause();
      await expect(client.transferLeadership(target)).rejects.toMatchObject({ code: "TRANSFER_FAILED" });
    }));

  testVariants(ENGINE_NAMES)(
    "of a target that misses a write and then campaigns fails no transfer (%s)",
    async (engine) => {
      const transferBy =
        (caller) =>
        async ({ cluster, client, clock, leader, others: [target] }) => {
          const node = cluster.node(leader);
          const method = caller === "node" ? "transferLeadership" : "transferOnce";
          const begin = node[method].bind(node);
          vi.spyOn(node, method).mockImplementationOnce((...args) => {
            cluster.machine(target).pause();
            clock.setTimeout(() => void client.clerk.put("k", "missed"), 1200);
            clock.setTimeout(() => cluster.machine(target).resume(), 3000);
            return begin(...args);
          });
          await (caller === "node" ? node.transferLeadership("kv", target) : client.transferLeadership(target));
          await clock.sleep(1000);
          expect((await cluster.leader()).id).toBe(target);
        };
      for (const seed of seedsOf(4)) {
        for (const caller of ["client", "node"]) await withCluster({ settings: { engine } }, transferBy(caller), seed);
      }
    },
  );

  test.each(["kv", "users"])("of its target does not fail a node's own transfer of group %s", (group) =>
    withCluster({}, async ({ cluster, clock, keepWriting }) => {
      const node = await cluster.leader(group);
      const target = (node.id % 3) + 1;
      void keepWriting();
      cluster.machine(target).pause();
      clock.setTimeout(() => cluster.machine(target).resume(), 3000);
      await node.transferLeadership(group, target);
      await clock.sleep(1000);
      expect((await cluster.leader(group)).id).toBe(target);
    }),
  );

  test.each([
    ["timeout", "TRANSFER_FAILED"],
    ["signal", "ABORTED"],
  ])("that lasts ends a node's own transfer at its %s", (limit, code) =>
    withCluster({}, async ({ cluster, clock, leader, others: [target] }) => {
      const controller = new AbortController();
      clock.setTimeout(() => controller.abort(), 2500);
      const options = limit === "signal" ? { signal: controller.signal } : { timeoutMs: 2500 };
      cluster.machine(target).pause();
      const begun = clock.now();
      await expect(cluster.node(leader).transferLeadership("kv", target, options)).rejects.toMatchObject({ code });
      // The leader gives up at its first heartbeat after nine tenths of the timeout.
      expect(clock.now() - begun).toBeCloseTo(limit === "signal" ? 2500 : 2300, -2);
    }),
  );

  test("of its target does not keep a superseded transfer alive", () =>
    withCluster({}, async ({ cluster, clock, leader, others: [paused, living] }) => {
      cluster.machine(paused).pause();
      clock.setTimeout(() => void cluster.node(leader).transferLeadership("kv", living), 300);
      const begun = clock.now();
      await expect(cluster.node(leader).transferLeadership("kv", paused)).rejects.toThrow("superseded");
      expect(clock.now() - begun).toBeLessThan(500);
    }));

  test.each([
    ["client", 3020, "runs on"],
    ["client", 7000, "runs on"],
    ["client", 7000, "stops"],
    ["node", 3300, "runs on"],
    ["node", 7000, "runs on"],
  ])("does not let a %s's transfer undo a later one (it ends at %i ms, and the old leader %s)", (caller, ms, fate) =>
    withCluster({ nodes: 5 }, async ({ cluster, client, clock, leader, others: [paused, living] }) => {
      const second = cluster.connect();
      await second.clerk.get("k");
      cluster.machine(paused).pause();
      await client.clerk.put("k", "missed");
      const later = clock.sleep(3000).then(async () => {
        await second.transferLeadership(living, LONG);
        if (fate === "stops") cluster.crash(leader);
      });
      void Promise.all([later, clock.sleep(ms)]).then(() => cluster.machine(paused).resume());
      const earlier =
        caller === "node"
          ? cluster.node(leader).transferLeadership("kv", paused)
          : client.transferLeadership(paused, LONG);
      await expect(earlier).rejects.toMatchObject({ code: "TRANSFER_FAILED" });
      await clock.sleep(10_000);
      expect((await cluster.leader()).id).toBe(living);
    }),
  );

  test("of a bystander costs a transfer only one status timeout", () =>
    withCluster({}, async ({ cluster, client, clock, slowDown, others: [paused, living] }) => {
      slowDown(5, 1, 2, 3);
      cluster.machine(paused).pause();
      const begun = clock.now();
      expect(await client.transferLeadership(living)).toBe(living);
      expect(clock.now() - begun).toBeLessThan(1200);
    }));

  test("of one call does not make the next time out", () =>
    withCluster({ settings: { electionTimeout: 1500 } }, async ({ cluster, client, others: [dead, living] }) => {
      cluster.crash(dead);
      await expect(client.transferLeadership(dead)).rejects.toMatchObject({ code: "TRANSFER_FAILED" });
      expect(await client.transferLeadership(living)).toBe(living);
    }));
});

test.each([
  ["disk", {}, /the disk is slow: a sync takes 20\d\d ms/, /^kvraft_slow_disk_seconds 2/m],
  [
    "link",
    { conditions: { delayMs: [80, 80] } },
    /link to node \d is slow: a round trip takes 160 ms/,
    /^kvraft_slow_link_seconds.* 0.16/m,
  ],
])("status, the log and the metrics name a slow %s", (part, options, text, metric) => {
  const warnings = [];
  const logger = { ...silentLogger, warn: (_, line) => void warnings.push(line) };
  return withCluster(
    { ...options, settings: { logger } },
    async ({ cluster, client, clock, leader, slowDown, keepWriting }) => {
      if (part === "disk") slowDown(2000, leader);
      void keepWriting();
      await clock.sleep(20_000);
      const findings = findingsOf(await checkReadiness(() => client.status(), clock));
      const finding = { severity: "warning", text: expect.stringMatching(text), advice: expect.any(String) };
      expect(findings).toMatchObject(Array.from({ length: part === "disk" ? 1 : 3 }, () => finding));
      expect(warnings.filter((line) => text.test(line))).toHaveLength(part === "disk" ? 1 : 6);
      expect(await cluster.node(leader).metrics()).toMatch(metric);
    },
  );
});

test("an idle node calls its disk slow until its next sync is fast", () =>
  withCluster({}, async ({ cluster, client, clock, leader, slowDown }) => {
    const slowAfterPut = async (waitMs) => {
      await client.clerk.put("k", "v");
      await clock.sleep(waitMs);
      return cluster.node(leader).status().slow ?? [];
    };
    slowDown(1000, leader);
    for (let i = 0; i < 3; i++) await slowAfterPut(3000);
    expect(await slowAfterPut(120_000)).toHaveLength(1);
    slowDown(0, leader);
    expect(await slowAfterPut(2000)).toEqual([]);
  }));

test.each([1, 2, 3])("a transfer does not believe leader %i once it has been replaced", (stale) =>
  withCluster({}, async ({ cluster, client, clock }) => {
    await client.transferLeadership(stale);
    await clock.sleep(2000);
    const node = cluster.node(stale);
    const outdated = node.status();
    const successor = await client.transferLeadership((stale % 3) + 1);
    await clock.sleep(2000);
    vi.spyOn(node, "status").mockReturnValueOnce(outdated);
    expect(await client.transferLeadership(stale)).toBe(stale);
    expect((await cluster.leader()).id).not.toBe(successor);
  }),
);

test("of two equal changes of members that overlap, only the first is new", () =>
  withCluster({}, async ({ cluster, slowDown }) => {
    const node = await cluster.leader("users");
    slowDown(500, 1, 2, 3);
    const changes = await Promise.all([1, 2].map(() => node.members.remove((node.id % 3) + 1, LONG)));
    expect(changes.map(({ isNew }) => isNew)).toEqual([true, false]);
  }));

test("the first change of members waits for a slow disk, but not for a hung one", () =>
  withCluster({}, async ({ cluster, client, clock, slowDown }) => {
    const leader = (await cluster.leader("users")).id;
    const [slow, hung] = cluster.ids.filter((id) => id !== leader);
    slowDown(600, slow);
    cluster.machine(hung).timing.hungUntil = clock.now() + 600_000;
    expect((await client.members.remove(hung, { wait: false, timeoutMs: 10_000 })).isNew).toBe(true);
  }));

test.each([0, 300, 600, 900])("a voter that has just restarted after %i ms does not count as dead", (downMs) =>
  withCluster({}, async ({ cluster, client, clock, slowDown }) => {
    const leader = await cluster.leader("users");
    const [restarted, removed] = cluster.ids.filter((id) => id !== leader.id);
    cluster.crash(restarted);
    await clock.sleep(downMs);
    slowDown(1500, restarted);
    await cluster.start(restarted);
    expect((await client.members.remove(removed, LONG)).members).toHaveLength(2);
  }),
);
