import { expect } from "vitest";

import { CoreCluster } from "../harness/core/core-cluster.js";
import { terms } from "../harness/core/core-messages.js";

const WIDE = { maxAppendBytes: 1 << 26, maxInflightBytes: 1 << 27 };

/** Servers 0 and 2 hold `leader`, server 1 holds `follower`; 0 is elected by 2 and then meets 1. */
export function electWithLogs(leader: number[], follower: number[], config = WIDE): CoreCluster {
  const term = Math.max(leader.at(-1) ?? 0, follower.at(-1) ?? 0);
  const disks = [
    { log: leader, term },
    { log: follower, term },
    { log: leader, term },
  ];
  const cluster = new CoreCluster(3, { disks, config });
  cluster.elect(0, [2]);
  cluster.propose(0, "new");
  cluster.deliverAll({ with: 2 });
  cluster.drop();
  cluster.sent.length = 0;
  return cluster;
}

/** Delivers everything between 0 and 1, at heartbeat pace, until the logs are equal; returns the appends it took. */
export function reconcile(cluster: CoreCluster): number {
  for (let heartbeat = 0; heartbeat < 20; heartbeat++) {
    cluster.tick(0);
    cluster.deliverAll();
    if (cluster.core(0).state.progressOf(1)!.matchIndex === cluster.core(0).state.log.lastIndex) {
      expect(cluster.logTerms(1).join(" ") === cluster.logTerms(0).join(" ")).toBe(true);
      return cluster.count({ from: 0, to: 1, type: "appendEntries" });
    }
  }
  throw new Error("the logs do not become equal");
}

/** `count` terms from `first` on in steps of `step`, each `length` entries long. */
export function runs(count: number, length: number, first = 1, step = 1): number[] {
  return terms(Array.from({ length: count }, (_, i) => `${first + i * step}x${length}`).join(" "));
}
