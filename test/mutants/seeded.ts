// The checks that try one seed after another until one fails, and the replay of a stored plan.

import { readFileSync, writeFileSync } from "node:fs";

import { inspectorHtml, recordPlan } from "../../tools/visualizer/index.js";
import { checkFleetPlan, generateFleetPlan, runFleet } from "../../tools/sweep/fleet/index.js";
import { checkPlan, generatePlan, generateShardedPlan, runPlan } from "../../tools/sweep/index.js";
import { checkPlanRun, planOf } from "../../tools/sweep/runner/index.js";
import { runRegisters } from "../paxos/registers-sweep/run.js";
import { runBoots } from "../storage/boots.js";
import type { PlanJob, PowerJob, RegistersJob, SweepJob, Tell, Told } from "./job.js";

export async function findPowerLoss({ firstSeed, runs, shape, syncErrorRate }: PowerJob, tell: Tell): Promise<Told> {
  for (let run = 1; run <= runs; run++) {
    const seed = firstSeed + run - 1;
    tell({ run, seed });
    try {
      await runBoots(seed, { shape, syncErrorRate });
    } catch (error) {
      return { caught: true, by: ruleOf(error as Error), detail: (error as Error).message };
    }
  }
  return SURVIVED;
}

export async function findRegisters({ firstSeed, runs }: RegistersJob, tell: Tell): Promise<Told> {
  for (let run = 1; run <= runs; run++) {
    const seed = firstSeed + run - 1;
    tell({ run, seed });
    try {
      await runRegisters(seed);
    } catch (error) {
      const { rule, code, name, message } = error as Error & { rule?: string; code?: string };
      return { caught: true, by: rule ?? code ?? name, detail: message };
    }
  }
  return SURVIVED;
}

async function findFleet({ engine, firstSeed, runs, steps = [] }: SweepJob, tell: Tell): Promise<Told> {
  for (let run = 1, seed = firstSeed; run <= runs; seed++) {
    // No mutant needs these conditions, which would only make the search longer.
    const { slowSyncMs: _slow, earlySnapshots: _early, ...plan } = generateFleetPlan(seed, engine);
    const matched = plan.steps.reduce((count, { kind }) => (kind === steps[count] ? count + 1 : count), 0);
    if (matched < steps.length) continue;
    tell({ run: run++, seed });
    const { violation } = await runFleet(plan);
    if (violation !== null) return { caught: true, by: violation.rule, detail: violation.message };
  }
  return SURVIVED;
}

async function findNodes({ engine, firstSeed, runs }: SweepJob, tell: Tell): Promise<Told> {
  for (let run = 1; run <= runs; run++) {
    const seed = firstSeed + run - 1;
    tell({ run, seed });
    // No mutant needs proxies, which would only change the runs of the seeds that catch it.
    const { proxies: _, ...plan } = planOf(seed, { engine, nodes: true });
    const { violation } = await checkPlanRun(plan, { checkDeterminism: false });
    if (violation !== null) return { caught: true, by: violation.rule, detail: violation.message };
  }
  return SURVIVED;
}

export async function findSeed(job: SweepJob, tell: Tell): Promise<Told> {
  // A mutant gets scale loads only if it names their scenario, so a new load leaves the budgets of the others valid.
  const { kind, engine, firstSeed, runs, page, scenario = "general" } = job;
  if (scenario === "fleet") return findFleet(job, tell);
  if (scenario === "nodes") return findNodes(job, tell);
  for (let run = 1; run <= runs; run++) {
    const seed = firstSeed + run - 1;
    tell({ run, seed });
    const plan = scenario === "shards" ? generateShardedPlan(seed, engine) : generatePlan(seed, engine, scenario);
    const { violation } = await runPlan(plan, { oracles: kind === "sweep" });
    if (violation === null) continue;
    if (page !== undefined) {
      const { record } = await recordPlan(plan, { title: page.title });
      writeFileSync(page.file, inspectorHtml(record, page.template));
    }
    return { caught: true, by: violation.rule, detail: violation.message };
  }
  return SURVIVED;
}

export async function replayPlan({ file }: PlanJob, tell: Tell): Promise<Told> {
  const value = JSON.parse(readFileSync(file, "utf8")) as object;
  const plan = "stores" in value ? checkFleetPlan(value) : checkPlan(value);
  tell({ run: 1, seed: plan.seed });
  const { violation } = await ("stores" in plan ? runFleet(plan) : checkPlanRun(plan, { checkDeterminism: false }));
  return violation === null ? SURVIVED : { caught: true, by: violation.rule, detail: violation.message };
}

const SURVIVED: Told = { caught: false, by: "", detail: "" };

/** Errors from the storage have a code. All other errors come from the reference model. */
function ruleOf(error: Error & { code?: string }): string {
  if (error.code !== undefined) return error.code;
  return error.message.startsWith("recovered") ? "what was acknowledged is there" : error.name;
}
