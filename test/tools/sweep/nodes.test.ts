// @module-tag slow

import { expect, test } from "vitest";

import { replayCommand } from "../../../tools/cli/sweep/format.js";
import { checkPlan, ENGINE_NAMES, NODE_MARKS, runPlan } from "../../../tools/sweep/index.js";
import { nodeProgram } from "../../../tools/sweep/nodes/index.js";
import { checkPlanRun, planOf } from "../../../tools/sweep/runner/index.js";
import { cases, SEED, seedsOf, storedSeed } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";

testVariants(ENGINE_NAMES)("full nodes of %s violate no invariant, and are deterministic", async (engine) => {
  for (const seed of seedsOf(cases(8))) {
    const plan = planOf(seed, { engine, nodes: true });
    const { violation, operations } = await checkPlanRun(plan, { checkDeterminism: true });
    expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
    expect(operations).toBeGreaterThan(0);
  }
});

test("half of the plans cut the clients off from the leader", () => {
  const plans = [2, 4, 6, 8].map((seed) => planOf(seed, { engine: "raft", nodes: true }));
  expect(plans.some(({ hidesLeader }) => hidesLeader)).toBe(true);
});

testVariants(ENGINE_NAMES)("full nodes of %s meet reloads, restarts and crash hints behind proxies", async (engine) => {
  const missing = new Set(Object.keys(NODE_MARKS));
  for (const seed of seedsOf(1000)) {
    const plan = planOf(seed, { engine, nodes: true });
    const killsLeader = plan.faults.some((fault) => fault.kind === "crashLeader" && !fault.power);
    const hasBothFaults = new Set(plan.proxies?.faults.map(({ kind }) => kind)).size === 2;
    if (!killsLeader || !hasBothFaults || plan.slow !== undefined) continue;
    const { violation, coverage } = await runPlan(plan, { program: nodeProgram });
    expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
    for (const mark of Object.keys(coverage)) missing.delete(mark);
    if (missing.size === 0) break;
  }
  expect([...missing]).toEqual([]);
});

test("a plan for full nodes does not run without them", async () => {
  await expect(runPlan(planOf(SEED, { engine: "raft", nodes: true }))).rejects.toThrow("needs `program`");
});

testVariants(ENGINE_NAMES)("two of five nodes of %s lose files at the same time, and both recover", async (engine) => {
  // The faults below need the settings of this plan, whose five nodes are members throughout.
  const { faults: _, ...plan } = planOf(storedSeed(1), { engine, nodes: true });
  for (const [one, other] of [
    ["identity", "everything"],
    ["directory", "segment"],
  ] as const) {
    const refused = new Set<number>();
    const lost = { kind: "lost", forMs: 100 } as const;
    const faults = [
      { ...lost, atMs: 2000, server: 0, what: one },
      { ...lost, atMs: 2050, server: 1, what: other },
    ];
    const core = { servers: [0, 1, 2, 3, 4], others: [] };
    const { violation } = await runPlan(
      { ...plan, seed: SEED, servers: 5, core, faults },
      { program: nodeProgram, observers: [{ failed: ({ server }) => void refused.add(server) }] },
    );
    expect(violation).toBeNull();
    expect([...refused].toSorted()).toEqual([0, 1]);
  }
});

test("a plan for full nodes survives a JSON round trip", () => {
  for (const seed of seedsOf(6)) {
    const plan = planOf(seed, { engine: "raft", nodes: true });
    expect(checkPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
  }
});

testVariants(ENGINE_NAMES)(
  "full nodes of %s replace leaders both early and after the election timeout",
  async (engine) => {
    const kinds = new Set<string>();
    const stepped = ({ state }): void => {
      const isFailover = state.role === "candidate" && state.now - state.lastLeaderContact < Infinity;
      if (!isFailover) return;
      if (state.earlyElection !== null) {
        kinds.add("early");
      } else if (state.now - state.lastLeaderContact >= state.config.electionTimeoutMinMs) {
        kinds.add("timeout");
      }
    };
    const observers = [{ stepped, paxosStepped: stepped }];
    for (const seed of seedsOf(40)) {
      if (kinds.size < 2) await runPlan(planOf(seed, { engine, nodes: true }), { program: nodeProgram, observers });
    }
    expect([...kinds].toSorted()).toEqual(["early", "timeout"]);
  },
);
