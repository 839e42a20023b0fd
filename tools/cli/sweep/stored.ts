// `kvraft sweep --plans`, which replays a folder of stored plans. Each describes a simulated run (its cluster, clients
// and faults) that once failed, and is kept as a regression test. A seed cannot serve for that, because its run changes
// with the plan generator.

import { readdirSync } from "node:fs";
import { join } from "node:path";

import { InvalidArgumentError } from "../../../runtime/index.js";
import { checkFleetPlan, type FleetPlan } from "../../sweep/fleet/index.js";
import { checkPlan, type Outcome, type Plan } from "../../sweep/index.js";
import { checkFleetRun, checkPlanRun } from "../../sweep/runner/index.js";
import { Exit, type Outside } from "../outside.js";
import { describesFleet, readPlanFile } from "./files.js";
import { verdictLine } from "./format.js";

interface StoredPlan {
  readonly file: string;
  readonly plan: Plan | FleetPlan;
}

interface StoredFlags {
  readonly checkDeterminism: boolean;
  readonly json: boolean;
}

/**
 * Reads every file of a folder as a plan of any kind, in the order of their names. Only hidden files are left out.
 * @throws InvalidArgumentError if the folder has no plan, or if a file is not a valid plan with an `about`.
 */
export function readStoredPlans(folder: string): StoredPlan[] {
  let names: string[];
  try {
    names = readdirSync(folder).filter((name) => !name.startsWith("."));
  } catch (cause) {
    throw new InvalidArgumentError(`--plans ${folder} cannot be read: ${(cause as Error).message}`);
  }
  if (names.length === 0) throw new InvalidArgumentError(`--plans ${folder} holds no plans`);
  return names.sort().map((name) => {
    const file = join(folder, name);
    const plan = readPlanFile(file, (value) => (describesFleet(value) ? checkFleetPlan(value) : checkPlan(value)));
    if (plan.about !== undefined) return { file, plan };
    throw new InvalidArgumentError(`${file} does not say what it exercises; add a sentence as its field "about"`);
  });
}

/** Runs every plan of a folder, and returns the exit code. It validates all files before the first run. */
export async function replayStored(folder: string, flags: StoredFlags, { out }: Outside): Promise<number> {
  const stored = readStoredPlans(folder);
  const outcomes: (Outcome & { readonly file: string })[] = [];
  for (const { file, plan } of stored) {
    // The name comes first, so that a run that hangs or ends the process can be identified.
    if (!flags.json) out(`${file}: `);
    // Only the plan of a fleet, a simulation of several clusters, has the field `stores`.
    const outcome = await ("stores" in plan ? checkFleetRun(plan, flags) : checkPlanRun(plan, flags));
    outcomes.push({ file, ...outcome });
    if (!flags.json) out(outcome.ok ? "ok\n" : failureLines({ file, plan }, outcome));
  }
  const failed = outcomes.filter(({ ok }) => !ok).length;
  if (flags.json) {
    out(`${JSON.stringify(outcomes)}\n`);
  } else {
    out(`${stored.length} plans; ${failed === 0 ? "all invariants held" : `${failed} FAILED`}\n`);
  }
  return failed === 0 ? Exit.ok : Exit.no;
}

function failureLines({ file, plan }: StoredPlan, outcome: Outcome): string {
  const replay = `npx kvraft sweep ${"stores" in plan ? "--fleet " : ""}--replay ${file}`;
  return `FAILED\n${plan.about}\n${verdictLine(outcome)}\nreplay: ${replay}\n`;
}
