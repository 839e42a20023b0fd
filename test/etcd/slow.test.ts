// @module-tag slow
// The etcd port of whole nodes with the default settings, beside slow disks and stalls.

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { simulate } from "../../sim/index.js";
import { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { SEED } from "../harness/runner/depth.js";
import { describeVariants } from "../harness/runner/variants.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { put as putRequest, range, txn } from "../harness/sim/etcd-requests.js";
import { callOf } from "../harness/sim/etcd-story.js";

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  const withPorts = (tell) =>
    simulate({ seed: SEED, limitMs: 600_000 }, async (runtime) => {
      const { clock } = runtime;
      const cluster = new NodeCluster(runtime, { settings: { engine } });
      const ports = {};
      const settingsOf = (id) => socketlessEtcd((services) => (ports[id] = services));
      await Promise.all(cluster.ids.map((id) => cluster.start(id, settingsOf(id))));
      await cluster.node(1).clerk.put("k", "first");
      await clock.sleep(5000);
      const leader = (await cluster.leader()).id;
      const others = cluster.ids.filter((id) => id !== leader);
      const slowDown = (ids) => ids.forEach((id) => (cluster.machine(id).timing.extraSyncMs = 3000));
      const put = (id) => ports[id].put({ key: "k", value: "v", lease: 0 }, callOf());
      const move = (targetId, ms) => ports[leader].moveLeader({ targetId }, callOf({ deadlineMs: clock.now() + ms }));
      await tell({ cluster, clock, ports, leader, others, slowDown, put, move });
    });

  test.each([[[1, 2, 3]], [[1, 2]], [[3]]])("overlapping calls succeed with syncs of 3 s on nodes %j", (slow) =>
    withPorts(async ({ clock, ports, slowDown, put }) => {
      slowDown(slow);
      const rounds = Array.from({ length: 24 }, async (_, i) => {
        const id = 1 + (i % 3);
        await clock.sleep(700 * i);
        const [lease] = await Promise.all([ports[id].leaseGrant({ id: 0, ttl: 60 }, callOf()), put(id)]);
        expect((await ports[id].leaseLeases({}, callOf())).leases).toContainEqual({ id: lease.id });
      });
      await Promise.all(rounds);
    }),
  );

  test("costly transactions that wait for each other succeed with syncs of 3 s", () =>
    withPorts(async ({ cluster, ports, leader, slowDown }) => {
      const { clerk } = cluster.node(leader);
      await Promise.all(Array.from({ length: 20_000 }, (_, i) => clerk.put(`a/${i}`, "")));
      slowDown(cluster.ids);
      const request = txn([range("a/", { rangeEnd: "a0", countOnly: true }), putRequest("b", "v")]);
      const replies = await Promise.all(Array.from({ length: 8 }, () => ports[leader].txn(request, callOf())));
      expect(new Set(replies.map(({ header }) => header.revision)).size).toBe(8);
    }));

  test.each(["leader", "follower"])("a %s with a slow disk and no majority fails a write after 7 s", (role) =>
    withPorts(async ({ cluster, clock, leader, others, slowDown, put }) => {
      const lone = role === "leader" ? leader : others[0];
      slowDown(cluster.ids);
      await put(lone);
      const earlier = put(lone);
      await clock.sleep(2500);
      const begun = clock.now();
      const failing = put(lone);
      await earlier;
      for (const id of cluster.ids) if (id !== lone) cluster.machine(id).pause();
      await expect(failing).rejects.toThrow("request timed out");
      expect(clock.now() - begun).toBeCloseTo(7000);
    }),
  );

  test.each(["paused", "slow"])("MoveLeader waits for a %s target", (fault) =>
    withPorts(async ({ cluster, clock, others: [target], slowDown, move }) => {
      if (fault === "slow") {
        slowDown(cluster.ids);
      } else {
        cluster.machine(target).pause();
        clock.setTimeout(() => cluster.machine(target).resume(), 3000);
      }
      await move(target, 30_000);
      expect((await cluster.leader()).id).toBe(target);
    }),
  );

  test("MoveLeader waits for a target that answers, but whose log lags behind a stalled disk", () =>
    withPorts(async ({ cluster, clock, leader, others: [target], put, move }) => {
      cluster.machine(target).timing.hungUntil = clock.now() + 3000;
      await put(leader);
      await move(target, 30_000);
      expect((await cluster.leader()).id).toBe(target);
    }));

  test.each([5000, 15_000])(
    "MoveLeader names a silent target within a deadline of %i ms, and the next one works",
    (ms) =>
      withPorts(async ({ cluster, clock, others: [silent, living], move }) => {
        cluster.machine(silent).pause();
        const begun = clock.now();
        await expect(move(silent, ms)).rejects.toThrow("did not take over");
        await move(living, ms);
        expect(clock.now() - begun).toBeLessThan(ms);
      }),
  );
});
