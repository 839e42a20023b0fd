import { relative } from "node:path";

import { test } from "vitest";

import { LabError, LIMIT_MS } from "../../../tools/labs/lab.js";
import { RULE_TESTS } from "../../../tools/labs/rules/index.js";
import { columnHeading, type Outcome, runTest, summary } from "../../../tools/labs/run.js";
import { ENGINES, LAB_SIZES, RAFT, titleFor, type Subject } from "../../../tools/labs/subjects.js";
import { concerns, type LabTest, type Suite } from "../../../tools/labs/test.js";
import { makeRaft } from "../../../examples/minimal/raft.js";
import { withinRunLimit } from "./run-limit.js";
import { parseLabSettings } from "./settings.js";
import { unwatch, watch } from "./watchdog.js";

const settings = parseLabSettings(process.env);

/** The real time for one run, not counting waits for a core. A simulated run takes a few seconds, unless it is a runaway. */
const REAL_LIMIT_MS = settings.time === "virtual" ? 60_000 : LIMIT_MS + 30_000;
/** The extra time after which the watchdog thread kills a process whose own timers cannot fire. */
const WATCHDOG_GRACE_MS = 10_000;

/** The shipped Raft's messages have no field names, so Raft's rule tests run on the reference solution of the labs. */
const REFERENCE: Subject = { ...RAFT, sizes: LAB_SIZES, make: makeRaft };
const RAFT_RULES: ReadonlySet<LabTest> = new Set(Object.values(RULE_TESTS).flat());

/** The command that runs one seed of one test again; as printed it works in any sh. */
export function replayCommand(file: string, name: string, seed: number, time: "virtual" | "real"): string {
  const pattern = name.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`);
  const mode = time === "real" ? "LAB_TIME=real " : "";
  return `${mode}LAB_SEED=${seed} npx vitest run ${file} -t "^${pattern}$"`;
}

/** Prints a test's lines in one write that bypasses vitest, so that concurrent files do not interleave them. */
function print(lines: readonly string[]): void {
  process.stdout.write(`${lines.join("\n")}\n`);
}

/** Runs a test with each seed, and returns the lines that report its success. */
async function runSeeds(labTest: LabTest, subject: Subject, file: string): Promise<readonly string[]> {
  const name = titleFor(subject, labTest.title);
  const { seeds, time } = settings;
  const outcomes: Outcome[] = [];
  const failures: { seed: number; error: unknown }[] = [];
  const started = performance.now();
  for (const seed of seeds) {
    const replay = replayCommand(file, name, seed, time);
    watch(REAL_LIMIT_MS + WATCHDOG_GRACE_MS, `"${name}" hangs with seed ${seed}; the process ends. Again: ${replay}`);
    try {
      const outcome = await withinRunLimit(REAL_LIMIT_MS + WATCHDOG_GRACE_MS, () =>
        runTest(labTest, subject, { seed, time, realLimitMs: REAL_LIMIT_MS }),
      );
      if (outcome.skipped !== undefined) throw new LabError(`the test was skipped: ${outcome.skipped}`);
      outcomes.push(outcome);
    } catch (error) {
      failures.push({ seed, error });
      const details = error instanceof LabError ? error.details.map((line) => `  ${line}`) : [];
      print([
        `Test: ${name} ...`,
        `  ... FAILED with seed ${seed}: ${messageOf(error)}`,
        ...details,
        `  again: ${replay}`,
      ]);
    } finally {
      unwatch();
    }
  }
  const [first] = failures;
  if (first) {
    const list = failures.map(({ seed }) => seed).join(", ");
    const which = seeds.length === 1 ? `seed ${first.seed}` : `seeds ${list} of ${seeds.length}`;
    throw new LabError(
      `${messageOf(first.error)}\nfailed with ${which}; again: ${replayCommand(file, name, first.seed, time)}`,
      undefined,
      { cause: first.error },
    );
  }
  return seeds.length === 1 ? outcomes[0]!.lines : summary(name, outcomes, performance.now() - started);
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Declares the tests of a suite engine by engine; Raft's have the labs' own names. A test runs in a simulation, once
 * for each seed (LAB_SEED, LAB_SEEDS); with LAB_TIME=real on the wall clock. It fails after 120 s of the run's time, and
 * after 60 s of real time where time is virtual.
 */
export function runSuite(
  suite: Pick<Suite, "tests">,
  engines: readonly Subject[] = ENGINES,
  tags: string[] = [],
): void {
  // Each seed has its own limit, and vitest's would count waits for a core.
  const timeout = Infinity;
  for (const engine of [REFERENCE, ...engines]) {
    const tests = suite.tests.filter((each) =>
      engine === REFERENCE ? RAFT_RULES.has(each) : !RAFT_RULES.has(each) && concerns(each, engine),
    );
    let hasHeading = false;
    for (const labTest of tests) {
      // eslint-disable-next-line vitest/expect-expect, vitest/valid-title -- what is tested, and its name, come from the suite
      test(titleFor(engine, labTest.title), { timeout, tags }, async ({ task }) => {
        const lines = await runSeeds(labTest, engine, relative(process.cwd(), task.file.filepath));
        // One seed of a rule test prints no figures.
        const hasFigures = labTest.isRule !== true || settings.seeds.length > 1;
        print(hasFigures && !hasHeading ? ["", columnHeading(engine.name), ...lines] : lines);
        hasHeading ||= hasFigures;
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
