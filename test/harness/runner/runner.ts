import { relative } from "node:path";

import { afterAll, inject, test } from "vitest";

import { columnHeading } from "../../../tools/labs/run.js";
import { ENGINES, titleFor, type Subject } from "../../../tools/labs/subjects.js";
import { concerns, type Suite } from "../../../tools/labs/test.js";
import { isDebugged } from "../../../tools/timeout/index.js";
import { adaptedFor } from "../labs/paper-messages.js";
import { print, runSeeds, settings } from "./lab-seeds.js";

/**
 * Files run in parallel, so each prints its passed tests in one block at its end, or leaves them to lab-reporter.ts. A
 * long run shows its progress instead.
 */
const showsProgress = settings.time === "real" || settings.seeds.length > 1 || isDebugged();
const heldLines: string[] = [];

function printHeldLines(): void {
  if (heldLines.length > 0) print(heldLines.splice(0));
}

/**
 * Declares the tests of a suite engine by engine; Raft's have the labs' own names. A test runs in a simulation, once
 * for each seed (LAB_SEED, LAB_SEEDS); with LAB_TIME=real on the wall clock. It fails after 120 s of the run's time,
 * and after 60 s of real time where time is virtual.
 */
export function runSuite(
  suite: Pick<Suite, "tests">,
  engines: readonly Subject[] = ENGINES,
  tags: string[] = [],
): void {
  // Each seed has its own limit, and vitest's would count waits for a core.
  const timeout = Infinity;
  afterAll(printHeldLines);
  for (const engine of engines) {
    const tests = suite.tests.filter((each) => concerns(each, engine));
    let hasHeading = false;
    for (const labTest of tests) {
      // eslint-disable-next-line vitest/expect-expect, vitest/valid-title -- what is tested, and its name, come from the suite
      test(titleFor(engine, labTest.title), { timeout, tags }, async ({ task }) => {
        const file = relative(process.cwd(), task.file.filepath);
        const lines = await runSeeds(labTest, adaptedFor(labTest, engine), file, (recap) => {
          task.meta.labRecap = { isRaft: engine.isRaft, lines: recap };
        });
        const heading = hasHeading ? [] : ["", columnHeading(engine.name)];
        heldLines.push(...heading, ...lines);
        if (showsProgress) printHeldLines();
        if (inject("reportsLabLines")) task.meta.lab = { isRaft: engine.isRaft, lines: heldLines.splice(0) };
        hasHeading = true;
      });
    }
  }
}

/** Declares a suite of which `npm test` runs only the rule tests, which are short, and the test after them. */
export function runLongSuite({ tests }: Suite, engines: readonly Subject[]): void {
  const firstSlow = tests.findIndex(({ title }) => !title.startsWith("rule: ")) + 1;
  runSuite({ tests: tests.slice(0, firstSlow) }, engines);
  runSuite({ tests: tests.slice(firstSlow) }, engines, ["slow"]);
}
