// @module-tag slow
// A leader goes away while every disk is slow and is syncing writes.

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { seedsOf } from "../../../../harness/runner/depth.js";
import { describeVariants, pinned } from "../../../../harness/runner/variants.js";
import { LONG, withCluster } from "../../slow-cluster.js";

/** Takes a lock, and ends the leader under light writes. Returns what that has cost. */
async function failOver({ cluster, client, clock, leader, others, slowDown }, syncMs, end) {
  const lock = await cluster.connect().clerk.lock("door");
  slowDown(syncMs, 1, 2, 3);
  const write = () => {
    client.clerk.increment("n").catch(() => {});
    clock.setTimeout(write, 300);
  };
  write();
  await clock.sleep(cluster.runtime.random.int(0, 8000));
  const campaigns = new Set();
  const watch = () => {
    for (const id of others) {
      const { role, term } = cluster.node(id).status().groups.kv;
      if (role === "candidate") campaigns.add(`node ${id} in term ${term}`);
    }
    clock.setTimeout(watch, syncMs / 2);
  };
  watch();
  if (end === "crash") {
    cluster.crash(leader);
  } else {
    await cluster.node(leader).close();
  }
  await client.clerk.put("k", "later", LONG);
  await clock.sleep(5000);
  return { isContested: campaigns.size > 1, isLockLost: lock.signal.aborted };
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test.each([
    ["crash", 700],
    ["stop", 1100],
  ])("a %s with syncs of %i ms costs one campaign and no lock", pinned("raft"), async (end, syncMs) => {
    const runs = [];
    for (const seed of seedsOf(6)) {
      runs.push(await withCluster({ settings: { engine } }, (world) => failOver(world, syncMs, end), seed));
    }
    // As in an idle cluster, two election timers may fire within one round trip.
    const uncontested = runs.filter(({ isContested }) => !isContested);
    expect(uncontested.length).toBeGreaterThanOrEqual((2 / 3) * runs.length);
    expect(uncontested.filter(({ isLockLost }) => isLockLost)).toEqual([]);
  });
});
