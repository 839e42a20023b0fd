// Replaying, shrinking and reporting for `kvraft sweep --fleet`. A fleet is a simulation of several clusters on reused
// machines, with an operator who changes them. Its runs are recorded as a text log instead of an HTML page, because
// that page shows only one cluster.

import { InvalidArgumentError } from "../../../runtime/index.js";
import { checkWritable, writeText } from "../../visualizer/index.js";
import { checkFleetPlan, describeFleet, FEATURES, generateFleetPlan, isSupported } from "../../sweep/fleet/index.js";
import { pairName, runFleet, type Feature, type FleetPlan } from "../../sweep/fleet/index.js";
import type { EngineName } from "../../sweep/index.js";
import { checkFleetRun, shrinkFleet, type Tally } from "../../sweep/runner/index.js";
import { interruptible } from "../interruption.js";
import { Exit, type Outside } from "../outside.js";
import { readPlanFile, seedOf, writePlan, type SaveFailure } from "./files.js";
import { describeStop, verdictLine } from "./format.js";

interface FleetFlags {
  readonly about: string | undefined;
  readonly checkDeterminism: boolean;
  readonly json: boolean;
  readonly quiet: boolean;
  readonly to: string | undefined;
}

/** Generates the plan of a seed, or reads a plan from a file. @throws InvalidArgumentError if `source` is neither. */
export function readFleetPlan(source: string, engine: EngineName): FleetPlan {
  const seed = seedOf(source);
  return seed === null ? readPlanFile(source, checkFleetPlan) : generateFleetPlan(seed, engine);
}

export const describeFleetSeed = (seed: number, engine: EngineName): string =>
  describeFleet(generateFleetPlan(seed, engine));

export async function replayFleet(plan: FleetPlan, flags: FleetFlags, { out }: Outside): Promise<number> {
  const { checkDeterminism, json, quiet } = flags;
  const isVerbose = !(checkDeterminism || json || quiet);
  if (isVerbose) out(`${describeFleet(plan)}\n\n`);
  const outcome = await (isVerbose
    ? runFleet(plan, { onLine: (line) => out(`${line}\n`) })
    : checkFleetRun(plan, { checkDeterminism }));
  out(json ? `${JSON.stringify(outcome)}\n` : `${isVerbose ? "\n" : ""}${verdictLine(outcome)}\n`);
  return outcome.ok ? Exit.ok : Exit.no;
}

export async function shrinkFleetPlan(
  before: FleetPlan,
  { about, to }: FleetFlags,
  { out, err }: Outside,
): Promise<number> {
  const file = to ?? `fleet-seed-${before.seed}.json`;
  if (!file.endsWith(".json")) {
    throw new InvalidArgumentError(`--to ${file}: a fleet is shrunk to a plan, so the name must end in .json`);
  }
  checkWritable(to === undefined ? "the plan" : "--to", file);
  const onSmaller = (plan: FleetPlan, runs: number): void => err(`after ${runs} runs: ${describeFleet(plan)}\n`);
  const shrunk = await interruptible((signal) => shrinkFleet(before, runFleet, { signal, onSmaller }));
  if (shrunk === null) {
    out(`seed ${before.seed} violates no invariant, so there is nothing to shrink\n`);
    return Exit.ok;
  }
  writePlan(file, { ...shrunk.plan, ...(about !== undefined && { about }) });
  out(
    `${verdictLine(shrunk.outcome)}\n${shrunk.runs} runs; what is left: ${describeFleet(shrunk.plan)}\nthe plan is in ${file}\n`,
  );
  out(describeStop(shrunk, before, file, { fleet: true }));
  return Exit.no;
}

/** Saves failures as logs. */
export function saveAsLog(engine: EngineName): SaveFailure {
  return async (base, seed, canRun) => {
    const plan = generateFleetPlan(seed, engine);
    writePlan(`${base}.json`, plan);
    if (!canRun) return null;
    const lines = [describeFleet(plan), ""];
    await runFleet(plan, { onLine: (line) => lines.push(line) });
    writeText(`${base}.log`, `${lines.join("\n")}\n`);
    return `${base}.log`;
  };
}

/**
 * Returns a table of how many seeds have used each pair of the product's features together. The rows are numbered, and
 * each column is labelled with the number of its feature's row.
 */
export function pairLines(tally: Tally): string[] {
  const countOf = (one: Feature, other: Feature): string =>
    isSupported(one, other) ? String(tally.reached(pairName(one, other)).seeds) : "-";
  const width = 1 + Math.max(2, ...FEATURES.map((feature) => countOf(feature, feature).length));
  const nameWidth = Math.max(...FEATURES.map(({ length }) => length));
  const row = (label: string, cells: readonly string[]): string =>
    `${label.padEnd(nameWidth + 5)}${cells.map((cell) => cell.padStart(width)).join("")}`;
  return [
    'seeds in which two features met in one store ("-": the product does not support the pair)',
    ...FEATURES.map((one, i) =>
      row(
        `${String(i + 1).padStart(4)} ${one}`,
        FEATURES.slice(0, i + 1).map((other) => countOf(one, other)),
      ),
    ),
    row(
      "",
      FEATURES.map((_, i) => String(i + 1)),
    ),
  ];
}
