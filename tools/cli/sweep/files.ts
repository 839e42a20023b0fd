import { readFileSync } from "node:fs";
import { join } from "node:path";

import { InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import { decodeText } from "../../../server/config/typed-files.js";
import { nodeDisk } from "../../../storage/index.js";
import { checkWritable, notWritable, recordPlan, writeInspector, writeText } from "../../inspector/index.js";
import { checkPlan, type Outcome, type Plan } from "../../sweep/index.js";
import { planOf, programOf, STUCK, type Drawing } from "../../sweep/runner/index.js";
import { replayCommand } from "./format.js";

/**
 * Generates the plan of a seed, or reads a plan from a file. A file specifies its own engine.
 * @throws InvalidArgumentError if `source` is neither.
 */
export function readPlan(source: string, drawing: Drawing = { engine: "raft" }): Plan {
  if (/^\d+$/.test(source)) {
    const seed = Number(source);
    if (!Number.isSafeInteger(seed)) throw new InvalidArgumentError(`seed ${source} is too large`);
    return planOf(seed, drawing);
  }
  let plan: unknown;
  try {
    plan = JSON.parse(decodeText(readFileSync(source)));
  } catch (cause) {
    throw new InvalidArgumentError(`${source} is neither a seed nor a file with a plan (${(cause as Error).message})`);
  }
  try {
    return checkPlan(plan);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw new InvalidArgumentError(`${source} holds no plan: ${error.message}`);
  }
}

const SUMMARY = "summary.json";

/**
 * Creates the sweep's output folder up front, so that a bad path fails before the first seed rather than after the last.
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
 * Writes the sweep's summary, and a plan and an HTML page for each failure. Calls `onPage` for each page. Returns null, or the
 * error that stopped it, such as a full disk. It does not throw that error, so that the caller can still print the findings.
 */
export async function keepResults(
  dir: string,
  drawing: Drawing,
  summary: unknown,
  failures: readonly Outcome[],
  onPage: (seed: number, file: string) => void,
): Promise<KvraftError | null> {
  try {
    writeText(join(dir, SUMMARY), `${JSON.stringify(summary, null, 2)}\n`);
    for (const { seed, violation } of failures) {
      const plan = planOf(seed, drawing);
      const { engine, nodes, shards } = drawing;
      const mode = nodes ? "nodes-" : shards ? "shards-" : "";
      const base = join(dir, `${engine === "raft" ? "" : `${engine}-`}${mode}seed-${seed}`);
      writePlan(`${base}.json`, plan);
      // A run that never ends cannot be recorded, and one that crashed its worker would crash this thread too.
      if (violation?.rule === STUCK || violation?.seq === 0) continue;
      await writePage(`${base}.html`, plan, replayCommand(plan));
      onPage(seed, `${base}.html`);
    }
    return null;
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
    return error;
  }
}

export function writePlan(file: string, plan: Plan): void {
  writeText(file, `${JSON.stringify(plan, null, 2)}\n`);
}

/** Runs the plan once more and writes the inspector's page of it. */
export async function writePage(file: string, plan: Plan, replay: string): Promise<void> {
  const program = await programOf(plan);
  const { record } = await recordPlan(plan, { title: `Seed ${plan.seed}`, replay, program });
  writeInspector(file, record);
}
