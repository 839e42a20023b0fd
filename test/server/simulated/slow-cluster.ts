// A running cluster with a leader and a client, whose disks a test can slow down.

import { simulate } from "../../../sim/index.js";
import { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { Pool } from "../../harness/sim/pool.js";

export const LONG = { timeoutMs: 300_000 };

/** A node without a wall clock neither counts downtime nor holds calls after a pause, unlike a real one. */
function addWallClock(machine, clock) {
  const run = machine.run.bind(machine);
  machine.run = (process) => run(Object.assign(process, { timeOfDay: () => 1.9e12 + clock.now() }));
}

export const withCluster = (options, tell, seed = SEED) =>
  simulate({ seed, limitMs: 3_600_000 }, async (runtime) => {
    const { clock } = runtime;
    const cluster = new NodeCluster(runtime, options);
    for (const machine of cluster.cluster.machines) addWallClock(machine, clock);
    await cluster.startAll();
    const client = cluster.connect();
    await client.clerk.put("k", "first");
    await clock.sleep(2000);
    const leader = (await cluster.leader()).id;
    const others = cluster.ids.filter((id) => id !== leader);
    const slowDown = (ms, ...ids) => ids.forEach((id) => (cluster.machine(id).timing.extraSyncMs = ms));
    const keepWriting = async () => {
      for (;;) await Promise.all([client.clerk.increment("n"), clock.sleep(200)]);
    };
    return tell({ cluster, client, clock, leader, others, slowDown, keepWriting, pool: new Pool(cluster) });
  });
