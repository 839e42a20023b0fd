// Rolling upgrades in a plan, from this release's cluster version to `TEST_CLUSTER_VERSION`, which stands for that of
// the next release. cluster/upgrades.ts performs and checks them.

import { forkRandom, type Random } from "../../../runtime/index.js";
import { CLUSTER_VERSION, TEST_CLUSTER_VERSION } from "../../../service/internal.js";
import { chance } from "./random.js";
import type { Plan } from "./plan.js";

/** The limits that any plan may have. A plan with another one measures performance. */
const RECOVERY_LIMITS = ["livenessMs", "eventsPerSecond", "firstAnswerMs"];

/** Adds a rolling upgrade to a third of the plans. */
export function withUpgrades(root: Random, plan: Plan): Plan {
  const random = forkRandom(root, "upgrades");
  // Plans that measure elections, latency or throughput leave no room for restarts.
  const isMeasured = Object.keys(plan.limits).some((limit) => !RECOVERY_LIMITS.includes(limit));
  if (isMeasured || !chance(random, 1 / 3)) return plan;
  const lastMs = Math.floor(plan.chaosMs * 0.8);
  return {
    ...plan,
    upgrades: Array.from({ length: plan.members?.first ?? plan.servers }, (_, server) => ({
      server,
      atMs: random.int(0, lastMs),
    })),
  };
}

/** Returns the cluster version that every server supports once the plan's upgrades, if it has any, are done. */
export function finalClusterVersion({ upgrades = [] }: Plan): number {
  return upgrades.length > 0 ? TEST_CLUSTER_VERSION : CLUSTER_VERSION;
}

/** Returns the highest cluster version that a server supports if it starts at this time. */
export function maxClusterVersionAt(plan: Plan, server: number, nowMs: number): number {
  const isPinned = plan.upgrades?.some((upgrade) => upgrade.server === server && nowMs < upgrade.atMs) === true;
  return isPinned ? CLUSTER_VERSION : finalClusterVersion(plan);
}
