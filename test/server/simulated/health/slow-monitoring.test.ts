// @module-tag slow
// What an operator is told about nodes that are slow or paused but alive.

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../server/config/settings.js";
import { testVariants } from "../../../harness/runner/variants.js";
import { LONG, withCluster } from "../slow-cluster.js";

function pauseAll({ cluster, clock }, ms) {
  for (const id of cluster.ids) {
    cluster.machine(id).pause();
    clock.setTimeout(() => cluster.machine(id).resume(), ms);
  }
}

testVariants(ENGINE_NAMES)("%s: members.list waits for paused nodes as long as its caller does", (engine) =>
  withCluster({ settings: { engine } }, async (world) => {
    const list = () => world.client.members.list({ timeoutMs: 30_000 });
    for (const ms of [4000, 20_000]) {
      pauseAll(world, ms);
      expect((await list()).members).toHaveLength(3);
    }
    pauseAll(world, 600_000);
    await expect(list()).rejects.toMatchObject({ code: "UNAVAILABLE" });
  }),
);

test("members.list waits only briefly for one silent node of three", () =>
  withCluster({}, async ({ cluster, client, clock, others }) => {
    cluster.machine(others[0]).pause();
    const begun = clock.now();
    expect((await client.members.list(LONG)).members).toHaveLength(3);
    expect(clock.now() - begun).toBeLessThan(8000);
  }));

test("status names a disk on which every other sync is slow, until that ends", () =>
  withCluster({}, async ({ cluster, client, clock, leader, slowDown }) => {
    const isSlowAfterSync = async (ms) => {
      slowDown(ms, leader);
      await client.clerk.put("k", "v");
      await clock.sleep(ms + 1000);
      return cluster.node(leader).status().slow?.length === 1;
    };
    const seen = [];
    for (let i = 0; i < 20; i++) seen.push(await isSlowAfterSync(i % 2 === 0 ? 1500 : 0));
    expect(seen.slice(0, 2)).toEqual([false, false]);
    expect(seen.slice(5)).not.toContain(false);
    for (let i = 0; i < 10; i++) await isSlowAfterSync(0);
    expect(await isSlowAfterSync(0)).toBe(false);
  }));
