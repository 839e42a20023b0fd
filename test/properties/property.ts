import { relative } from "node:path";

import * as fc from "fast-check";
import { expect } from "vitest";

import { SEED } from "../harness/runner/depth.js";

/** PROPERTY_PATH selects one case of one test, and failures print it. */
const PATH = process.env["PROPERTY_PATH"];
/** False when a single case is replayed. Only a full run can assert what its cases cover together. */
export const isWholeRun = PATH === undefined;

function parameters<T>(runs: number): fc.Parameters<T> {
  return { seed: SEED, numRuns: runs, ...(PATH !== undefined && { path: PATH, endOnFailure: true }) };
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
  const replay = `TEST_SEED=${details.seed} PROPERTY_PATH=${details.counterexamplePath} npx vitest run ${file} -t "${name}"`;
  const cause = details.errorInstance;
  return new Error(`${fc.defaultReportMessage(details)}\n\nreplay: ${replay}`, { cause });
}

/** Throws if the property fails for any of `runs` cases. */
export function holds<T>(property: fc.IProperty<T>, runs: number): void {
  const details: fc.RunDetails<T> = fc.check(property, parameters<T>(runs));
  if (details.failed) throw failure(details);
}

export async function holdsAsync<T>(property: fc.IAsyncProperty<T>, runs: number): Promise<void> {
  const details = await fc.check(property, parameters<T>(runs));
  if (details.failed) throw failure(details);
}
