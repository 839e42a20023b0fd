// The lab tester's runner. It runs one test with one seed on one implementation (the subject), and formats the result
// as the Go tester of MIT 6.824 does.

import { realRuntime, type Runtime } from "../../runtime/index.js";
import type { Pace } from "../../sim/internal.js";
import { simulate } from "../../sim/simulate.js";
import { setRunTimeout } from "../timeout/index.js";
import { type Figures, Lab, LabError, LIMIT_MS, UNCAUGHT_DELAY_MS } from "./lab.js";
import type { Subject } from "./subject.js";
import type { LabTest } from "./test.js";

export interface RunOptions {
  readonly seed: number;
  /** `virtual`: in a simulation, minutes in seconds. `real`: on the wall clock. */
  readonly time: "virtual" | "real";
  /**
   * Real time that the run may take, not counting waits for a core. A student's run has no such limit, because its
   * verdict must not depend on the machine.
   */
  readonly realLimitMs?: number;
  /** Called with the lab before the test begins; its journal will tell what happened. */
  readonly onLab?: (lab: Lab) => void;
  /**
   * Whether to pause often, so that an uncaught error ends the run at once. Pauses are costly unless the thread has
   * called `keepGuard`, which leaves the simulator's guard against real time installed between them.
   */
  readonly isPaced?: boolean;
}

export interface Outcome {
  /** As the labs print a passed test, with what the test had to remark. */
  readonly lines: readonly string[];
  readonly figures: readonly Figures[];
  /**
   * Set if the test has neither passed nor failed. It says why, and what to do. Tests in a row often share one reason.
   */
  readonly skipped?: string;
}

/** Makes the simulation yield to Node's event loop, because only then does Node report uncaught errors. */
const BREATHE: Pace = { everyMs: UNCAUGHT_DELAY_MS, pause: async () => {} };

/**
 * Runs a test once.
 * @throws what went wrong first: a LabError, or what the subject threw
 */
export async function runTest(test: LabTest, subject: Subject, options: RunOptions): Promise<Outcome> {
  const { seed, time, realLimitMs, onLab, isPaced } = options;
  let lab: Lab | undefined;
  const expire = (ms: number): void =>
    lab?.fail(new LabError(`ran for more than ${ms / 1000} s of real time; look for an infinite loop`));
  const cancelTimeout = realLimitMs === undefined ? undefined : setRunTimeout(() => expire(realLimitMs), realLimitMs);
  const main = (runtime: Runtime): Promise<void> => {
    lab = new Lab(runtime, test.title, subject, onLab !== undefined);
    onLab?.(lab);
    return runBody(lab, test.body);
  };
  try {
    await (time === "virtual" ? simulate({ seed, ...(isPaced && { pace: BREATHE }) }, main) : main(realRuntime(seed)));
    for (const check of lab!.afterwards) check();
  } catch (error) {
    if (error instanceof LabError) lab!.describe(error);
    throw error;
  } finally {
    cancelTimeout?.();
  }
  const { skipped } = lab!;
  if (skipped !== null) return { lines: [`Test: ${test.title} ... skipped`], figures: [], skipped };
  if (test.isRule) return { lines: [`Test: ${test.title} ... Passed`], figures: lab!.figures };
  return { lines: [...headed(lab!), ...lab!.remarks.map((line) => `  ${line}`)], figures: lab!.figures };
}

async function runBody(lab: Lab, body: LabTest["body"]): Promise<void> {
  const limit = lab.clock.setTimeout(
    () => lab.fail(new LabError(`the test took longer than ${LIMIT_MS / 1000} s of the run's time`)),
    LIMIT_MS,
  );
  try {
    await Promise.race([lab.failure, body(lab)]);
    if (lab.figures.length === 0) lab.endStage();
  } finally {
    lab.clock.clearTimeout(limit);
    // A simulation vanishes with its test; on the wall clock a failed test must not disturb the next.
    await Promise.race([lab.failure, lab.finish()]);
  }
}

function headed(lab: Lab): string[] {
  return lab.figures.flatMap((figures) => [`Test: ${figures.title} ...`, passedLine(figures)]);
}

/** Names the columns of `passedLine`. The labs' format leaves the number of servers only one character. */
export function columnHeading(engine: string): string {
  return `${engine.padEnd(14)} seconds  n   RPCs     bytes    ops   (n: servers)`;
}

/** The labs' line of a passed test: seconds, servers, RPCs, bytes, operations. */
export function passedLine(figures: Omit<Figures, "title">): string {
  const { seconds, servers, rpcs, bytes, operations } = figures;
  return (
    `  ... Passed --  ${seconds.toFixed(1).padStart(5)}  ${servers} ${String(Math.round(rpcs)).padStart(6)} ` +
    `${String(Math.round(bytes)).padStart(9)} ${String(Math.round(operations)).padStart(6)}`
  );
}

/** Returns the lines of a test that has passed with several seeds, with the mean of each figure. */
export function summary(title: string, outcomes: readonly Outcome[], realMs: number): string[] {
  const all = outcomes.flatMap((outcome) => outcome.figures);
  const perSeed = (pick: (figures: Figures) => number): number =>
    all.reduce((total, figures) => total + pick(figures), 0) / outcomes.length;
  const mean = {
    seconds: perSeed((figures) => figures.seconds),
    servers: Math.max(...all.map((figures) => figures.servers)),
    rpcs: perSeed((figures) => figures.rpcs),
    bytes: perSeed((figures) => figures.bytes),
    operations: perSeed((figures) => figures.operations),
  };
  return [
    `Test: ${title} ... ${outcomes.length} seeds in ${(realMs / 1000).toFixed(1)} s; on average`,
    passedLine(mean),
  ];
}
