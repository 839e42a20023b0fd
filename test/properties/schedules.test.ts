import { expect, test } from "vitest";

import { CoreCluster } from "../harness/core/core-cluster.js";
import { PaxosCluster } from "../harness/core/paxos-cluster.js";
import { runSchedules } from "../harness/core/schedule.js";
import { cases, SEED } from "../harness/runner/depth.js";

const ENGINES = [
  ["Raft", (size, options) => new CoreCluster(size, options)],
  ["Paxos", (size, options) => new PaxosCluster(size, options)],
] as const;

test.each(ENGINES)(
  "%s: random schedules of loss, repetition, reordering, crashes, slow disks, snapshots, reads and transfers",
  (_, makeCluster) => {
    const run = runSchedules(cases(1200), SEED, makeCluster);
    if (run === null) return;
    const { total, seeds } = run;
    // Check that the fuzzer exercised something, or it could find nothing.
    expect(total.commits).toBeGreaterThan(seeds * 30);
    expect(total.terms).toBeGreaterThan(seeds * 3);
    expect(total.reads).toBeGreaterThan(seeds * 3);
    expect(total.restores).toBeGreaterThan(seeds / 6);
    expect(total.crashes).toBeGreaterThan(seeds);
  },
  600_000,
);
