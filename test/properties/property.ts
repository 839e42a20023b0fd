import { relative } from "node:path";

import * as fc from "fast-check";
import { expect } from "vitest";

/**
 * Every run generates the same cases unless PROPERTY_SEED is set. PROPERTY_RUNS is the number of cases per property; for a
 * large number add --testTimeout=0. PROPERTY_PATH selects one case of one test, and failures print it.
 */
const SEED = integerFromEnv("PROPERTY_SEED");
const RUNS = integerFromEnv("PROPERTY_RUNS");
const PATH = process.env["PROPERTY_PATH"];
/** False when a single case is replayed. Only a full run can assert what its cases cover together. */
export const isWholeRun = PATH === undefined;

function integerFromEnv(name: string): number | undefined {
  const text = process.env[name];
  if (text === undefined) return undefined;
  const value = Number(text);
  if (text === "" || !Number.isSafeInteger(value)) throw new Error(`${name} must be an integer, not "${text}"`);
  return value;
}

function parameters<T>(runs: number, seed = 1): fc.Parameters<T> {
  return { seed: SEED ?? seed, numRuns: RUNS ?? runs, ...(PATH !== undefined && { path: PATH, endOnFailure: true }) };
}

/** Describes the shrunk counterexample and the command that replays it. */
function failure<T>(details: fc.RunDetails<T>): Error {
  const { currentTestName = "", testPath = "" } = expect.getState();
  const file = relative(process.cwd(), testPath);
  // -t takes an expression.
  const name = currentTestName
    .split(" > ")
    .at(-1)!
    .replace(/[^\w ,:;-]/g, ".");
  const replay = `PROPERTY_SEED=${details.seed} PROPERTY_PATH=${details.counterexamplePath} npx vitest run ${file} -t "${name}"`;
  const cause = details.errorInstance;
  return new Error(`${fc.defaultReportMessage(details)}\n\nreplay: ${replay}`, { cause });
}

/** Throws if the property fails for any of `runs` cases. */
export function holds<T>(property: fc.IProperty<T>, runs: number): void {
  const details: fc.RunDetails<T> = fc.check(property, parameters<T>(runs));
  if (details.failed) throw failure(details);
}

export async function holdsAsync<T>(property: fc.IAsyncProperty<T>, runs: number, seed?: number): Promise<void> {
  const details = await fc.check(property, parameters<T>(runs, seed));
  if (details.failed) throw failure(details);
}
