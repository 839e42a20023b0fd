import { expect, test } from "vitest";

import { ClusterUsers } from "../../../server/admin/cluster-users.js";
import { simulate } from "../../../sim/index.js";
import { SEED } from "../../harness/runner/depth.js";

/**
 * Adds a user to a cluster whose replica of "kv" shows its shard map from `caughtUpAtMs` on. Returns the groups that
 * were asked for theirs.
 */
function groupsAskedAfter(caughtUpAtMs: number, options = {}): Promise<string[]> {
  return simulate({ seed: SEED }, async (runtime) => {
    const asked: string[] = [];
    const status = () => {
      const isCaughtUp = runtime.clock.now() >= caughtUpAtMs;
      return { groups: { kv: { store: {}, isCaughtUp, ...(isCaughtUp && { sharding: { hasMap: true } }) } } };
    };
    const clientOf = (group: string) => {
      asked.push(group);
      return { shards: { groups: async () => ({ groups: [] }) }, close: async () => {} };
    };
    const ask = async () => ({ ok: true, users: [], status: status() });
    await new ClusterUsers({ runtime, ask, statuses: async () => [status()], clientOf }).set("ada", {}, options);
    return asked;
  });
}

test("a change of a user waits for a restarted replica to show its shard map, so that it reaches the shard groups", async () => {
  expect(await groupsAskedAfter(900)).toEqual(["kv"]);
});

test("it looks for the map a last time when its timeout ends", async () => {
  expect(await groupsAskedAfter(950, { timeoutMs: 1000 })).toEqual(["kv"]);
});

test("it succeeds even if the replica never catches up", async () => {
  expect(await groupsAskedAfter(Infinity)).toEqual([]);
});
