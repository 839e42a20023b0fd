import { relative } from "node:path";

import { afterAll, inject, test } from "vitest";

import { columnHeading } from "../../../tools/labs/run.js";
import { PAPER_RAFT } from "../../../tools/labs/shipped/paper-raft.js";
import { titleFor, type Subject } from "../../../tools/labs/subject.js";
import { concerns, type Part, type Suite } from "../../../tools/labs/test.js";
import { isDebugged } from "../../../tools/timeout/index.js";
import { adaptedFor } from "../labs/paper-messages.js";
import { loadSolution } from "../labs/solutions.js";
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

/** These labs have a single server, and so neither Raft nor Paxos. */
const WITHOUT_LOG: ReadonlySet<Part> = new Set(["kvsrv", "lock"]);

type Tests = Pick<Suite, "part" | "tests">;

/**
 * Declares the tests of a suite on `subject`, by default on kvraft's solution of that lab, with Raft. A test runs in a
 * simulation, once for each seed (LAB_SEED, LAB_SEEDS); with LAB_TIME=real on the wall clock. It fails after 120 s of
 * the run's time, and after 60 s of real time where time is virtual.
 */
export function runSuite({ part, tests }: Tests, subject?: Subject, tags: string[] = []): void {
  // Each seed has its own limit, and vitest's would count waits for a core.
  const timeout = Infinity;
  const log = subject ?? PAPER_RAFT;
  let hasHeading = false;
  afterAll(printHeldLines);
  for (const labTest of tests.filter((each) => concerns(each, log))) {
    // eslint-disable-next-line vitest/expect-expect, vitest/valid-title -- what is tested, and its name, come from the suite
    test(titleFor(log, labTest.title), { timeout, tags }, async ({ task }) => {
      const file = relative(process.cwd(), task.file.filepath);
      const tested = adaptedFor(labTest, subject ?? (await loadSolution(part)));
      const lines = await runSeeds(labTest, tested, file, (recap) => {
        task.meta.labRecap = recap;
      });
      const heading = hasHeading ? [] : ["", columnHeading(WITHOUT_LOG.has(part) ? part : log.name)];
      heldLines.push(...heading, ...lines);
      if (showsProgress) printHeldLines();
      if (inject("reportsLabLines")) task.meta.labLines = heldLines.splice(0);
      hasHeading = true;
    });
  }
}

/** Declares a suite of which `npm test` runs only the rule tests, which are short, and the test after them. */
export function runLongSuite({ part, tests }: Tests): void {
  const firstSlow = tests.findIndex(({ title }) => !title.startsWith("rule: ")) + 1;
  runSuite({ part, tests: tests.slice(0, firstSlow) });
  runSuite({ part, tests: tests.slice(firstSlow) }, undefined, ["slow"]);
}
