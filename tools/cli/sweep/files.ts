// The files that `kvraft sweep` reads and writes: plans, the summary, and an HTML page for each failed run. A plan
// describes one simulated run (its cluster, clients and faults), and is generated from a seed or read from JSON.

import { join } from "node:path";

import { InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import { readTextFile } from "../../../runtime/input/files.js";
import { parseJson } from "../../../runtime/input/json.js";
import { nodeDisk } from "../../../storage/index.js";
import { checkWritable, notWritable, recordPlan, writeInspector, writeText } from "../../visualizer/index.js";
import { checkPlan, type Outcome, type Plan } from "../../sweep/index.js";
import { planOf, programOf, STUCK, type PlanKind } from "../../sweep/runner/index.js";
import { modesOf, replayCommand } from "./format.js";

/**
 * Generates the plan of a seed, or reads a plan from a file. `planKind` has the engine and mode for a seed. A file
 * specifies its own engine.
 * @throws InvalidArgumentError if `source` is neither.
 */
export function readPlan(source: string, planKind: PlanKind = { engine: "raft" }): Plan {
  const seed = seedOf(source);
  return seed === null ? readPlanFile(source, checkOrdinaryPlan) : planOf(seed, planKind);
}

/** Tells the plan of a fleet (several clusters, see fleet.ts) from other plans, before either is validated. */
export function describesFleet(value: unknown): boolean {
  return Object.hasOwn(value ?? {}, "stores");
}

function checkOrdinaryPlan(value: unknown): Plan {
  if (describesFleet(value)) throw new InvalidArgumentError("it describes a fleet; add --fleet");
  return checkPlan(value);
}

/** Returns the seed that an argument of --replay or --shrink names, or null if it names a file. */
export function seedOf(source: string): number | null {
  if (!/^\d+$/.test(source)) return null;
  const seed = Number(source);
  if (!Number.isSafeInteger(seed)) throw new InvalidArgumentError(`seed ${source} is too large`);
  return seed;
}

export function readPlanFile<P>(source: string, check: (value: unknown) => P): P {
  let plan: unknown;
  try {
    plan = parseJson(readTextFile(source));
  } catch (cause) {
    throw new InvalidArgumentError(`${source} is neither a seed nor a file with a plan (${(cause as Error).message})`);
  }
  try {
    return check(plan);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw new InvalidArgumentError(`${source} holds no plan: ${error.message}`);
  }
}

const SUMMARY = "summary.json";

/**
 * Creates the sweep's output folder up front, so that a bad path fails before the first seed rather than after the
 * last.
 * @throws InvalidArgumentError if the folder is not writable.
 */
export async function makeFolder(name: string, dir: string): Promise<void> {
  try {
    await nodeDisk.makeDirectory(dir);
  } catch (error) {
    throw notWritable(`${name} ${dir}`, error);
  }
  checkWritable(name, join(dir, SUMMARY));
}

/**
 * Writes the plan of a failed seed and, if it `canRun` again, a record of the run. Resolves to the record's file, or
 * null.
 */
export type SaveFailure = (base: string, seed: number, canRun: boolean) => Promise<string | null>;

/** Saves failures as HTML pages. */
export function saveAsPage(planKind: PlanKind): SaveFailure {
  return async (base, seed, canRun) => {
    const plan = planOf(seed, planKind);
    writePlan(`${base}.json`, plan);
    if (!canRun) return null;
    await writePage(`${base}.html`, plan, replayCommand(plan));
    return `${base}.html`;
  };
}

/**
 * Writes the sweep's summary, and a plan and a record for each failure. Calls `onSaved` with the files of each failure.
 * Returns null, or the error that stopped it, such as a full disk. It does not throw that error, so that the caller can
 * still print the findings.
 */
export async function saveResults(
  dir: string,
  planKind: PlanKind,
  summary: unknown,
  failures: readonly Outcome[],
  save: SaveFailure,
  onSaved: (seed: number, record: string | null, planFile: string) => void,
): Promise<KvraftError | null> {
  try {
    writeText(join(dir, SUMMARY), `${JSON.stringify(summary, null, 2)}\n`);
    const { engine } = planKind;
    for (const { seed, violation } of failures) {
      const name = [...(engine === "raft" ? [] : [engine]), ...modesOf(planKind), "seed", seed].join("-");
      // A run that never ends cannot be recorded, and one that crashed its worker (its violation has `seq` 0) would
      // crash this thread too.
      const canRun = violation?.rule !== STUCK && violation?.seq !== 0;
      const base = join(dir, name);
      onSaved(seed, await save(base, seed, canRun), `${base}.json`);
    }
    return null;
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
    return error;
  }
}

/**
 * Writes a plan as JSON with one line for each field, `about` first. Fully indented, a plan can have thousands of
 * lines.
 */
export function writePlan(file: string, { about, ...plan }: Pick<Plan, "about" | "seed">): void {
  const lines = Object.entries({ about, ...plan })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `  ${JSON.stringify(name)}: ${JSON.stringify(value)}`);
  writeText(file, `{\n${lines.join(",\n")}\n}\n`);
}

/** Runs the plan once more and writes the visualizer's page of it. */
export async function writePage(file: string, plan: Plan, replay: string): Promise<void> {
  const program = await programOf(plan);
  const { record } = await recordPlan(plan, { title: `Seed ${plan.seed}`, replay, program });
  writeInspector(file, record);
}
