// @module-tag slow

import { describe, expect, test } from "vitest";

import { addressText } from "../../../../../server/config/address-text.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { openStore } from "../../../../../server/index.js";
import { findingsOf } from "../../../../../server/health/findings.js";
import { healthOf } from "../../../../../server/health/health.js";
import { notHealthy } from "../../../../../server/protocol/status.js";
import { SimDisk, simulate } from "../../../../../sim/index.js";
import { SEED } from "../../../../harness/runner/depth.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, listener, withNodes } from "../../../../harness/sim/node-story.js";

const NOTICE_MS = 2100;
const GONE = /deleted, moved or replaced.*move the same files back/;

const moveAway = (cluster, id) => cluster.machine(id).disk.moveAway(`/data/node-${id}`);

async function started(cluster) {
  await cluster.startAll();
  const client = cluster.connect();
  await client.clerk.put("order/1", "the only copy");
  await cluster.runtime.clock.sleep(3000);
  return { client, clerk: client.clerk, clock: cluster.runtime.clock, leader: (await cluster.leader()).id };
}

async function backUp(client) {
  const warnings = [];
  const chunks = [];
  for await (const chunk of client.backup({ onLoss: (text) => warnings.push(text) })) chunks.push(Buffer.from(chunk));
  expect(Buffer.concat(chunks).includes("the only copy")).toBe(true);
  return warnings;
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test("a leader without its files stops leading and voting, says why, and resumes when they return", () => {
    const { errors, logger } = listener();
    return withNodes(
      async (cluster) => {
        const { client, clerk, clock, leader } = await started(cluster);
        const moveBack = moveAway(cluster, leader);
        await clock.sleep(NOTICE_MS);
        expect(kvOf(cluster, leader)).toMatchObject({ role: "follower", disk: { health: "failed" } });
        expect(errors).toEqual([expect.stringMatching(GONE)]);
        expect(await backUp(client)).toEqual([]);
        const findings = findingsOf(healthOf(await client.status()));
        expect(findings).toContainEqual({ severity: "error", node: leader, text: expect.stringMatching(GONE) });
        // A liveness probe must not end the process.
        expect(notHealthy(cluster.node(leader).status())).toEqual([]);

        cluster.crash(cluster.ids.find((id) => kvOf(cluster, id).role === "leader"));
        await expect(clerk.put("k", "v", { timeoutMs: 20_000 })).rejects.toThrow(GONE);
        moveBack();
        await clerk.put("k", "v", { timeoutMs: 10_000 });
      },
      { settings: { engine, logger } },
    );
  });

  test.each([1, 3])(
    "all %i nodes outlive scrubs and snapshots without files, and a backup reads their memory",
    (nodes) =>
      withNodes(
        async (cluster) => {
          const { client, clerk, clock } = await started(cluster);
          const lock = await clerk.lock("door", { ttlMs: 10_000 });
          for (const id of cluster.ids) cluster.machine(id).disk.lose(`/data/node-${id}`);
          await Promise.allSettled([clerk.put("large", "x".repeat(5000), { timeoutMs: 1000 }), clock.sleep(NOTICE_MS)]);
          await expect(clerk.get("order/1", { timeoutMs: 3000 })).rejects.toThrow(GONE);
          await expect(client.verify({ timeoutMs: 10_000 })).rejects.toThrow("leader");
          await clock.sleep(30_000);
          expect(lock.signal.aborted).toBe(true);
          expect(cluster.failures).toEqual([]);
          const [first, ...others] = findingsOf(healthOf(await client.status()));
          expect(first).toMatchObject({
            text: expect.stringContaining("last copy"),
            advice: expect.stringContaining("kvraft backup FILE"),
          });
          expect(others.filter(({ advice }) => advice !== undefined)).toEqual([]);
          expect(await backUp(client)).toContainEqual(expect.stringContaining("may be behind"));
        },
        { nodes, settings: { engine, verifyInterval: 500, maxRaftState: 2000, replaceLostData: nodes > 1 } },
      ),
  );

  test("with replaceLostData and a healthy majority, the node stops, and its next start replaces it", () =>
    withNodes(
      async (cluster) => {
        const { leader } = await started(cluster);
        cluster.machine(leader).disk.lose(`/data/node-${leader}`);
        await cluster.until(() => cluster.failures.length > 0);
        expect(cluster.failures[0]).toMatchObject({ id: leader, error: { code: "FILES_GONE" } });
        cluster.crash(leader);
        const node = await cluster.start(leader);
        await cluster.until(() => node.status().isAdmitted && kvOf(cluster, leader).store.keys === 1);
      },
      { settings: { engine, replaceLostData: true } },
    ));
});

test("a backup reads a sharded store from memory too", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const client = cluster.connect();
      await client.shards.init({ count: 2 });
      await client.shards.join(
        "a",
        cluster.ids.map((id) => addressText(cluster.addressOf(id))),
        { group: "a" },
      );
      await client.clerk.put("order/1", "the only copy");
      for (const id of cluster.ids) moveAway(cluster, id);
      await cluster.runtime.clock.sleep(NOTICE_MS);
      expect(await backUp(client)).toContainEqual(expect.stringContaining('group "a" has no leader'));
    },
    { settings: { groups: ["kv", "a"] } },
  ));

describe("on a user's disk", () => {
  /** Writes for ten seconds, while `listing` answers in place of the disk. */
  const writeWhile = (listing) =>
    simulate({ seed: SEED }, async (runtime) => {
      const inner = new SimDisk(runtime).mount();
      const disk = { ...inner };
      await using store = await openStore({ dataDir: "/data", disk, runtime });
      await store.put("k", "");
      let checks = 0;
      disk.list = (path) => listing(() => inner.list(path), ++checks, runtime.clock);
      for (let i = 0; i < 1000; i++) await Promise.all([store.put("k", "v"), runtime.clock.sleep(10)]);
      disk.list = inner.list;
      return checks;
    });

  test("a missing log is noticed", () =>
    expect(writeWhile(async () => [])).rejects.toMatchObject({ code: "STOPPED", cause: { code: "FILES_GONE" } }));

  test.each([
    ["a check that fails", () => Promise.reject(Object.assign(new Error("i/o error"), { code: "EIO" }))],
    ["a slow check", (list, _, clock) => clock.sleep(4000).then(list)],
    ["a single miss", async (list, count) => (count % 2 === 0 ? [] : list())],
  ])("%s proves nothing, and a write needs no check", async (_, listing) => {
    const checks = await writeWhile(listing);
    expect(checks).toBeGreaterThan(1);
    expect(checks).toBeLessThan(20);
  });
});
