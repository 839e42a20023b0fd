// @module-tag slow

import { expect, test } from "vitest";

import { generateFleetPlan, type FleetPlan } from "../../../tools/sweep/fleet/index.js";
import { generatePlan, runPlan, type Plan } from "../../../tools/sweep/index.js";
import { nodeProgram } from "../../../tools/sweep/nodes/index.js";
import { scaleLoads } from "../../../tools/sweep/plan/scale.js";
import { planOf } from "../../../tools/sweep/runner/index.js";
import { FIXED_SEED, seedsOf } from "../../harness/runner/depth.js";

const LOADS = ["workers", "watchers", ...Object.keys(scaleLoads)];
const CONDITIONS = ["slow", "members", "shards", "earlySnapshots", "clocks", "nodes", "dns", "proxies"];
/** The etcd port refuses a sharded store, and only fleets, which have no proxies, serve it from whole nodes. */
const NOT_OFFERED = ["etcdLoad with shards", "etcdLoad with proxies"];

function pairsOf(loads: readonly string[], conditions: readonly string[]): string[] {
  return loads.flatMap((load) => conditions.map((condition) => `${load} with ${condition}`));
}

function pairsInPlan(plan: Plan): string[] {
  // Every slow plan has wall clocks, but only those count that meet a fault.
  const has = (field: string): boolean => (field === "clocks" ? Boolean(plan.clocks?.faults.length) : field in plan);
  return pairsOf(LOADS.filter(has), CONDITIONS.filter(has));
}

/** Only fleets serve etcd's API from whole nodes. */
function pairsInFleet(plan: FleetPlan): string[] {
  const hasEtcd = plan.stores.some(({ programs }) => programs.some(({ api }) => api === "etcd"));
  const pairs = hasEtcd ? pairsOf(["etcdLoad"], ["nodes", ...CONDITIONS.filter((field) => field in plan)]) : [];
  return plan.slowSyncMs === undefined ? pairs : [...pairs, "fleet with slow"];
}

test("every load meets every condition that the product offers for it", () => {
  const missing = new Set([...pairsOf(LOADS, CONDITIONS), "fleet with slow"]);
  for (const seed of seedsOf(1000, FIXED_SEED)) {
    const plans = [{}, { nodes: true }, { shards: true }].map((mode) => planOf(seed, { engine: "raft", ...mode }));
    for (const pair of [...plans.flatMap(pairsInPlan), ...pairsInFleet(generateFleetPlan(seed))]) missing.delete(pair);
    if (missing.size === NOT_OFFERED.length) break;
  }
  expect([...missing]).toEqual(NOT_OFFERED);
});

test.each([true, false])(
  "nodes take early snapshots if the plan says so: %s",

  async (earlySnapshots) => {
    const drawn = generatePlan(FIXED_SEED, "raft", "watched");
    const plan = { ...drawn, nodes: true, earlySnapshots, faults: [], kv: { ...drawn.kv, maxRaftState: -1 } };
    let snapshots = 0;
    const observers = [{ snapshotTaken: () => void snapshots++ }];
    expect((await runPlan(plan, { program: nodeProgram, observers })).violation).toBeNull();
    expect(snapshots >= plan.servers).toBe(earlySnapshots);
  },
);
