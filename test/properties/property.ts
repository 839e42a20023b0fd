import { relative } from "node:path";

import * as fc from "fast-check";
import { expect } from "vitest";

import { FIXED_SEED, SEED } from "../harness/runner/depth.js";
import { vitestCommand } from "../harness/runner/replay-command.js";

/** PROPERTY_PATH selects one case of one test, and failures print it. */
const PATH = process.env["PROPERTY_PATH"];

function parameters<T>(runs: number): fc.Parameters<T> {
  return { seed: SEED, numRuns: runs, ...(PATH !== undefined && { path: PATH, endOnFailure: true }) };
}

/** Describes the shrunk counterexample and the command that replays it. */
function failure<T>(details: fc.RunDetails<T>): Error {
  const { currentTestName = "", testPath = "" } = expect.getState();
  const file = relative(process.cwd(), testPath);
  // fast-check reports its seed as a signed 32-bit integer, and TEST_SEED must not be negative.
  const variables = { TEST_SEED: String(details.seed >>> 0), PROPERTY_PATH: String(details.counterexamplePath) };
  const replay = vitestCommand(variables, file, currentTestName.split(" > ").at(-1));
  const cause = details.errorInstance;
  return new Error(`${fc.defaultReportMessage(details)}\n\nreplay: ${replay}`, { cause });
}

/** Whether the search would only repeat the cases of the fixed seed. */
const IS_SEARCH_FIXED = SEED === FIXED_SEED && PATH === undefined;

function throwIfFailed<T>(details: fc.RunDetails<T>): void {
  if (details.failed) throw failure(details);
}

/**
 * Throws if the property fails for any of `runs` cases. With `expectCoverage`, as many cases of the fixed seed run
 * first, and that function asserts what they have reached.
 */
export function holds<T>(property: fc.IProperty<T>, runs: number, expectCoverage?: () => void): void {
  if (expectCoverage) {
    throwIfFailed(fc.check(property, { seed: FIXED_SEED, numRuns: runs }));
    expectCoverage();
    if (IS_SEARCH_FIXED) return;
  }
  throwIfFailed(fc.check(property, parameters<T>(runs)));
}

export async function holdsAsync<T>(
  property: fc.IAsyncProperty<T>,
  runs: number,
  expectCoverage?: () => void,
): Promise<void> {
  if (expectCoverage) {
    throwIfFailed(await fc.check(property, { seed: FIXED_SEED, numRuns: runs }));
    expectCoverage();
    if (IS_SEARCH_FIXED) return;
  }
  throwIfFailed(await fc.check(property, parameters<T>(runs)));
}
