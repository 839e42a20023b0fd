// @module-tag slow

import { expect, test } from "vitest";

import { readText } from "../../../../../runtime/index.js";
import { ENGINE_NAMES, nodeSettings } from "../../../../../server/config/settings.js";
import { findingsOf } from "../../../../../server/health/findings.js";
import { healthOf } from "../../../../../server/health/health.js";
import { simulate } from "../../../../../sim/index.js";
import { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { SEED, storedSeed } from "../../../../harness/runner/depth.js";
import { describeVariants, pinned } from "../../../../harness/runner/variants.js";
import { beginWithout, kvOf } from "../../../../harness/sim/node-story.js";

const MINUTE_MS = 60_000;

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  /** Node 3 starts last, so that another one leads first. */
  const withPreferences = (lists, tell, seed = SEED) =>
    simulate({ seed, limitMs: 30 * MINUTE_MS }, async (runtime) => {
      const cluster = new NodeCluster(runtime, { settings: { engine, electionTimeout: 2000 } });
      const start = (id) => cluster.start(id, { preferredLeaders: lists[id - 1] });
      await beginWithout(cluster, 3, start);
      const client = cluster.connect();
      await client.clerk.put("k", "v");
      await start(3);
      const leaderAfter = (ms) => runtime.clock.sleep(ms).then(() => kvOf(cluster, 1).leader);
      await tell({ cluster, client, start, leaderAfter, clock: runtime.clock });
    });

  test("leadership moves after ten healthy seconds, and an operator's transfer holds for ten minutes", () =>
    withPreferences([[3], [3], [3]], async ({ cluster, client, start, leaderAfter }) => {
      expect(await leaderAfter(9000)).not.toBe(3);
      expect(await leaderAfter(6000)).toBe(3);
      await client.transferLeadership(1);
      cluster.crash(3);
      await start(3);
      expect(await leaderAfter(9 * MINUTE_MS)).toBe(1);
      expect(findingsOf(healthOf(await client.status()))).toMatchObject([
        { severity: "note", text: expect.stringMatching(/preferredLeaders is paused for \d+ s/) },
      ]);
      expect(await leaderAfter(MINUTE_MS + 5000)).toBe(3);
    }));

  test("an operator's transfer to the present leader holds too", () =>
    withPreferences([[3], [3], [3]], async ({ client, leaderAfter }) => {
      const leader = await leaderAfter(5000);
      expect(await client.transferLeadership(leader)).toBe(leader);
      expect(await leaderAfter(3 * MINUTE_MS)).toBe(leader);
    }));

  test("the pause outlasts an old leader that has no setting itself", () =>
    withPreferences([[3], [3]], async ({ cluster, client, start, leaderAfter }) => {
      expect(await leaderAfter(15_000)).toBe(3);
      await client.transferLeadership(1);
      cluster.crash(3);
      await start(3);
      expect(await leaderAfter(3 * MINUTE_MS)).toBe(1);
    }));

  // In the stored run on Paxos, a check of the preference meets the transfer of the system group.
  test.each([SEED, storedSeed(681_043_164_335)])(
    "an ordinary user's request for the leader pauses nothing (%#)",
    pinned("paxos"),
    (seed) =>
      withPreferences(
        [[3], [3], [3]],
        async ({ cluster, client, leaderAfter }) => {
          const user = cluster.connect({ secret: await client.users.set("app", { read: [""] }) });
          const leader = await leaderAfter(1000);
          expect([leader === 3, await user.transferLeadership(leader)]).toEqual([false, leader]);
          expect(await leaderAfter(20_000)).toBe(3);
        },
        seed,
      ),
  );

  test("a leader that has resigned over its disk does not get the leadership back soon", () =>
    withPreferences([[3], [3], [3]], async ({ cluster, client, clock, leaderAfter }) => {
      expect(await leaderAfter(15_000)).toBe(3);
      cluster.machine(3).timing.hungUntil = clock.now() + 8000;
      await client.clerk.put("k", "w");
      expect(await leaderAfter(3 * MINUTE_MS)).not.toBe(3);
    }));

  test("status notes a setting that names no member", () =>
    withPreferences([[9], [9, 3], [3]], async ({ client, clock }) => {
      await clock.sleep(5000);
      expect(findingsOf(healthOf(await client.status()))).toMatchObject([
        { severity: "note", text: expect.stringContaining("node 1: preferredLeaders (9) names no member") },
      ]);
    }));

  test.each([
    ["no setting", []],
    ["settings that form a cycle", [[2], [3], [1]]],
    ["a preferred node that is no member", [[9], [9], [9]]],
  ])("with %s, the leader stays", (_, lists) =>
    withPreferences(lists, async ({ cluster, leaderAfter }) => {
      const { term } = kvOf(cluster, 1);
      await leaderAfter(2 * MINUTE_MS);
      expect(kvOf(cluster, 1).term).toBe(term);
    }),
  );
});

test("the flag takes a list of ids", () => {
  expect(readText(nodeSettings.preferredLeaders, "2, 1", "--preferred-leaders")).toEqual([2, 1]);
  expect(() => readText(nodeSettings.preferredLeaders, "east", "--preferred-leaders")).toThrow("east");
});
