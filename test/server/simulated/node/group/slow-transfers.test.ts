// @module-tag slow
// Transfers to a target that answers at once, but whose log lags for longer than the leader waits.

import { describe, expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { describeVariants, testVariants } from "../../../../harness/runner/variants.js";
import { LONG, withCluster } from "../../slow-cluster.js";

async function stallTarget({ cluster, client, clock, others: [target] }, ms) {
  cluster.machine(target).timing.hungUntil = clock.now() + ms;
  await client.clerk.put("k", "missed");
}

const LAGS = {
  "its disk stalls for 3 s": (world) => stallTarget(world, 3000),

  async "it has just restarted on a slow disk"({ cluster, client, slowDown, others: [target] }) {
    cluster.crash(target);
    await client.clerk.put("k", "missed");
    slowDown(1500, target);
    await cluster.start(target);
  },

  async "all disks have just become slow"({ client, clock, slowDown }) {
    slowDown(3000, 1, 2, 3);
    void client.clerk.put("k", "in flight");
    await clock.sleep(20);
  },
};

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  describe.each([
    ["client", "idle"],
    ["client", "loaded"],
    ["node", "loaded"],
  ])("a %s's transfer in a cluster that is %s", (caller, load) => {
    test.each(Object.keys(LAGS))("waits for the target if %s", (lag) =>
      withCluster({ settings: { engine } }, async (world) => {
        const { cluster, client, clock, leader, others } = world;
        const [target] = others;
        if (load === "loaded") void world.keepWriting();
        await LAGS[lag](world);
        if (caller === "node") {
          await cluster.node(leader).transferLeadership("kv", target);
        } else {
          await client.transferLeadership(target, LONG);
        }
        await clock.sleep(15_000);
        expect((await cluster.leader()).id).toBe(target);
      }),
    );
  });

  const onEngine = (tell, settings = {}) => withCluster({ settings: { engine, ...settings } }, tell);

  test.each([
    ["was slow, and has hung for 10 s", 3000, 10_000, 100],
    ["has just hung", 0, 0, 1500],
  ])("writes go on during a transfer to a target that %s", (_, syncMs, hungMs, limitMs) =>
    onEngine(async ({ cluster, client, clock, others: [target], slowDown, keepWriting }) => {
      slowDown(syncMs, target);
      void keepWriting();
      await clock.sleep(10_100);
      cluster.machine(target).timing.hungUntil = clock.now() + 600_000;
      await clock.sleep(hungMs);
      const outcome = client.transferLeadership(target, LONG).catch((error) => error.code);
      let stalledMs = 0;
      for (let i = 0; i < 60; i++) {
        const begun = clock.now();
        await Promise.all([client.clerk.put("k", "later"), clock.sleep(200)]);
        stalledMs += clock.now() - begun - 200;
      }
      expect(await outcome).toBe("TRANSFER_FAILED");
      expect(stalledMs).toBeLessThan(limitMs);
    }),
  );

  test.each([700, 3000])("a transfer under load reaches the only node whose syncs take %i ms", (syncMs) =>
    onEngine(async ({ client, clock, others: [target], slowDown, keepWriting }) => {
      slowDown(syncMs, target);
      void keepWriting();
      await clock.sleep(10_000);
      expect(await client.transferLeadership(target, LONG)).toBe(target);
    }),
  );

  test.each([
    { slow: [2], preferredLeaders: undefined, successor: 3 },
    { slow: [], preferredLeaders: [1, 3], successor: 3 },
    { slow: [3], preferredLeaders: [1, 3], successor: 2 },
    { slow: [2, 3], preferredLeaders: [1, 3], successor: 3 },
  ])("with slow nodes $slow and preferred $preferredLeaders, node 1 picks $successor", async (row) => {
    const pickOn =
      (reason) =>
      async ({ cluster, client, clock, slowDown }) => {
        await client.transferLeadership(1);
        slowDown(1000, ...row.slow);
        await client.clerk.put("k", "timed");
        await clock.sleep(5000);
        await (reason === "close" ? cluster.node(1).close() : client.transferLeadership(undefined, LONG));
        return (await cluster.leader("kv", [2, 3])).id;
      };
    for (const reason of ["close", "transfer"]) {
      expect(await onEngine(pickOn(reason), { preferredLeaders: row.preferredLeaders })).toBe(row.successor);
    }
  });

  test("a leader that is removed does not hand over to the slow node", () =>
    onEngine(async ({ cluster, client, clock, leader, others: [slow, healthy], slowDown }) => {
      slowDown(1000, slow);
      await client.clerk.put("k", "timed");
      await clock.sleep(5000);
      await client.members.remove(leader, LONG);
      expect((await cluster.leader("kv", [slow, healthy])).id).toBe(healthy);
    }));

  test("a target that stalls on its vote, and so misses a write, leads in the end", () =>
    onEngine(async ({ cluster, client, clock, others: [target] }) => {
      cluster.machine(target).timing.hungUntil = clock.now() + 3000;
      clock.setTimeout(() => void client.clerk.put("k", "missed"), 1500);
      expect(await client.transferLeadership(target, LONG)).toBe(target);
    }));

  test("an aborted transfer does not happen when its target recovers", () =>
    onEngine(async (world) => {
      const { cluster, clock, leader, others } = world;
      await stallTarget(world, 4000);
      const controller = new AbortController();
      clock.setTimeout(() => controller.abort(), 2000);
      const transferring = cluster.node(leader).transferLeadership("kv", others[0], { signal: controller.signal });
      await expect(transferring).rejects.toMatchObject({ code: "ABORTED" });
      await clock.sleep(5000);
      expect((await cluster.leader()).id).toBe(leader);
    }));

  test("a caller that names no time limit gets one short attempt, and its retry does not undo a later transfer", () =>
    onEngine(async (world) => {
      const { cluster, client, clock, leader } = world;
      const [target, chosen] = world.others;
      await stallTarget(world, 3000);
      await expect(cluster.node(leader).transferOnce({ group: "kv", target })).rejects.toThrow("in time");
      const failedAt = clock.now();
      await clock.sleep(3000);
      await client.transferLeadership(chosen);
      const retry = { group: "kv", target, ageMs: clock.now() - failedAt };
      await expect(cluster.node(chosen).transferOnce(retry)).rejects.toThrow("superseded");
    }));
});

test("the default timeout outlasts a target's disk that stalls for 3 s", () =>
  withCluster({}, async (world) => {
    const [target] = world.others;
    await stallTarget(world, 3000);
    expect(await world.client.transferLeadership(target)).toBe(target);
  }));

test("the client waits for a stalled target if the leader gives up at once", () =>
  withCluster({}, async (world) => {
    const [target] = world.others;
    const node = world.cluster.node(world.leader);
    const transferOnce = node.transferOnce.bind(node);
    vi.spyOn(node, "transferOnce").mockImplementation((request) => transferOnce({ ...request, leftMs: undefined }));
    await stallTarget(world, 3000);
    expect(await world.client.transferLeadership(target, LONG)).toBe(target);
  }));

testVariants(ENGINE_NAMES)("%s: a node's transfer succeeds although its target stalls over its own vote", (engine) =>
  withCluster({ settings: { engine } }, async ({ cluster, client, clock, leader, others: [target] }) => {
    cluster.machine(target).timing.hungUntil = clock.now() + 3000;
    clock.setTimeout(() => void client.clerk.put("k", "missed"), 1500);
    await cluster.node(leader).transferLeadership("kv", target);
    await clock.sleep(5000);
    expect((await cluster.leader()).id).toBe(target);
  }),
);

testVariants(ENGINE_NAMES)(
  "%s: a transfer outlasts a leader that loses its quorum while the target restarts",
  async (engine) => {
    for (let downMs = 400; downMs <= 1100; downMs += 100) {
      await withCluster({ nodes: 2, settings: { engine } }, async ({ cluster, client, clock, others: [target] }) => {
        cluster.crash(target);
        await clock.sleep(downMs);
        await cluster.start(target);
        expect(await client.transferLeadership(target, LONG), `after ${downMs} ms`).toBe(target);
      });
    }
  },
);

testVariants(ENGINE_NAMES)("%s: a node's transfer outlasts the loss of its quorum to a paused target", (engine) =>
  withCluster({ nodes: 2, settings: { engine } }, async ({ cluster, clock, leader, others: [target] }) => {
    cluster.machine(target).pause();
    clock.setTimeout(() => cluster.machine(target).resume(), 3000);
    await cluster.node(leader).transferLeadership("kv", target);
    await clock.sleep(5000);
    expect((await cluster.leader()).id).toBe(target);
  }),
);

test("a transfer asks the next leader if the first is deposed before the request arrives", () =>
  withCluster({}, async ({ cluster, client, clock, leader, others: [target, next] }) => {
    const node = cluster.node(leader);
    vi.spyOn(node, "transferOnce").mockImplementationOnce(async (request) => {
      await node.transferLeadership("kv", next);
      await clock.sleep(100);
      return node.transferOnce(request);
    });
    expect(await client.transferLeadership(target)).toBe(target);
  }));

test("a target whose disk hangs for good fails the transfer, and stalls the writes only once", () =>
  withCluster({}, async (world) => {
    const attempts = vi.spyOn(world.cluster.node(world.leader), "transferOnce");
    await stallTarget(world, 600_000);
    await expect(world.client.transferLeadership(world.others[0])).rejects.toMatchObject({ code: "TRANSFER_FAILED" });
    expect(attempts).toHaveBeenCalledOnce();
  }));

test("a slow transfer with a slow retry does not make the next call time out", () =>
  withCluster({}, async (world) => {
    const { client, leader, others } = world;
    await LAGS["it has just restarted on a slow disk"](world);
    await client.transferLeadership(others[0], LONG);
    expect((await client.snapshot(leader, { timeoutMs: 2000 })).groups.kv.snapshotIndex).toBeGreaterThan(0);
  }));

test("a flood of slow transfers is still spaced by the cooldown", () =>
  withCluster({}, async ({ cluster, client, clock, leader, others: [dead] }) => {
    const attempts = vi.spyOn(cluster.node(leader), "transferOnce");
    cluster.crash(dead);
    const flood = async () => {
      for (;;) await client.transferLeadership(dead, LONG).catch(() => {});
    };
    for (let i = 0; i < 8; i++) void flood();
    await clock.sleep(120_000);
    // An attempt and its cooldown take 6 s, and each waiver makes room for less than one more.
    expect(attempts.mock.calls.length).toBeGreaterThanOrEqual(20);
    expect(attempts.mock.calls.length).toBeLessThanOrEqual(26);
  }));

test("a retry that has waited for a cooldown does not undo a later transfer", () =>
  withCluster({}, async (world) => {
    const { cluster, client, clock, others } = world;
    const [stalled, chosen] = others;
    const second = cluster.connect();
    await stallTarget(world, 3000);
    const earlier = client.transferLeadership(stalled, LONG).catch((error) => error.code);
    await clock.sleep(1200);
    await second.transferLeadership(chosen);
    await second.clerk.put("k", "later");
    await clock.sleep(1000);
    // The cooldown after this snapshot outlasts the stall.
    cluster.machine(chosen).timing.hungUntil = clock.now() + 200;
    await second.snapshot(chosen);
    expect(await earlier).toBe("TRANSFER_FAILED");
    expect((await cluster.leader()).id).toBe(chosen);
  }));

test.each(["client", "node"])("a %s whose time ends during the retry learns that it may yet take effect", (caller) =>
  withCluster({}, async (world) => {
    const { cluster, client, clock, leader, others } = world;
    const [target] = others;
    const limits = { timeoutMs: 4000 };
    void world.keepWriting();
    await LAGS["it has just restarted on a slow disk"](world);
    const transferring =
      caller === "node"
        ? cluster.node(leader).transferLeadership("kv", target, limits)
        : client.transferLeadership(target, limits);
    await expect(transferring).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: true });
    await clock.sleep(10_000);
    expect((await cluster.leader()).id).toBe(target);
  }),
);

test("a transfer without a target waits for a voter, although a learner is up to date", () =>
  withCluster({ spares: 1 }, async ({ cluster, client, clock, others }) => {
    await cluster.join(4);
    await client.members.add(cluster.addressOf(4), { learner: true });
    for (const id of others) cluster.machine(id).timing.hungUntil = clock.now() + 3000;
    void client.clerk.put("k", "in flight");
    await clock.sleep(20);
    expect(others).toContain(await client.transferLeadership(undefined, LONG));
  }));

test("a transfer in a shard group waits for a target whose disk stalls, and loses no write", () =>
  withCluster({ spares: 3 }, async ({ cluster, client, clock, pool }) => {
    const ids = [4, 5, 6];
    await pool.found(...ids);
    await client.clerk.delete("k");
    await client.shards.init({ count: 2 });
    const servers = ids.map((id) => pool.at(id));
    await client.shards.join("a", servers);
    const leader = (await cluster.leader("kv", ids)).id;
    const others = ids.filter((id) => id !== leader);

    await stallTarget({ cluster, client, clock, others }, 3000);
    expect(await pool.connect(...ids).transferLeadership(others[0])).toBe(others[0]);
    expect(await client.clerk.get("k")).toBe("missed");
  }));
