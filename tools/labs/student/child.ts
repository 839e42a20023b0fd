import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";

import { shellWord } from "../../../runtime/index.js";
import { writeInspector } from "../../inspector/index.js";
import type { RunRecord } from "../../../sim/internal.js";
import type { Lab } from "../lab.js";
import { recordOf } from "../recording.js";
import { explain, messageOf } from "../report.js";
import { runTest, summary, type Outcome } from "../run.js";
import type { Subject } from "../subjects.js";
import { SUITES } from "../suites/index.js";
import type { LabTest } from "../test.js";
import { unwatch, watch } from "../watchdog.js";
import { evaluate, placesOf } from "./evaluate.js";
import type { Job, Verdict } from "./job.js";
import { subjectOf } from "./subject.js";

// The student's code runs in a child process, so that the command line survives whatever it does.

/** Code that blocks the event loop for this long counts as an infinite loop. */
const STUCK_MS = 5000;
/** A minute of cluster life takes a second or ten, by how much the code writes at a time. */
const REAL_LIMIT_MS = 180_000;

const print = (lines: readonly string[]): void => void process.stdout.write(`${lines.join("\n")}\n`);
const realNow = performance.now.bind(performance);
const realSetImmediate = setImmediate;

/** Errors that nobody caught, in the order in which they came. */
const uncaught: unknown[] = [];
let lab: Lab | undefined;
for (const event of ["unhandledRejection", "uncaughtException"]) {
  process.on(event, (error: unknown) => {
    uncaught.push(error);
    lab?.fail(error);
  });
}

// The command line is gone.
process.once("disconnect", () => process.exit());

process.once("message", (job: Job) => {
  void work(job).then((passed) => {
    unwatch();
    process.send?.({ passed, isOver: true } satisfies Verdict, () => process.stdout.write("", () => process.exit()));
  });
});

/** Returns how many tests have passed. */
async function work(job: Job): Promise<number> {
  const tests = Object.values(SUITES).flatMap(({ part, tests: all }) => {
    return all.filter(({ title }) => job.titles.includes(title)).map((test) => ({ part, test }));
  });
  const keepWatch = watchOver(job);
  let passed = 0;
  let isExplained = false;
  try {
    keepWatch("loading the file");
    const exports = await evaluate(job.program);
    for (const { part, test } of tests) {
      const isGood = await runSeeds(
        test,
        subjectOf(exports, job.file || job.program.entry, part),
        job,
        keepWatch,
        isExplained,
      );
      if (isGood) passed++;
      else isExplained = true;
      process.send?.({ passed, isOver: false } satisfies Verdict);
    }
  } catch (error) {
    // The file itself cannot be run.
    print([messageOf(error), ...explain(error, placesOf(error), null)]);
  }
  return passed;
}

/** Ends this process where the student's code keeps the thread; each turn of the event loop shows that it does not. */
function watchOver({ program }: Job): (what: string) => void {
  const maps = Object.fromEntries(Object.entries(program.files).map(([path, { map }]) => [path, map]));
  let complaint = "";
  const alive = (): void => watch(STUCK_MS, complaint, maps);
  setInterval(alive, 500).unref();
  return (what) => {
    const seconds = STUCK_MS / 1000;
    complaint = `  ... FAILED: ${what}: an endless loop? Nothing else has had its turn for ${seconds} s. Your code was here:`;
    alive();
  };
}

async function runSeeds(
  test: LabTest,
  subject: Subject,
  job: Job,
  keepWatch: (what: string) => void,
  isBrief: boolean,
): Promise<boolean> {
  const outcomes: Outcome[] = [];
  const heading = `Test: ${test.title} ...`;
  // At once: a test of lab 3 may take ten seconds, and what the code prints belongs below.
  print([heading]);
  const started = realNow();
  for (const seed of job.seeds) {
    keepWatch(`"${test.title}" with seed ${seed}`);
    let failure: { readonly error: unknown } | undefined;
    uncaught.length = 0;
    try {
      const options = { seed, time: "virtual", realLimitMs: REAL_LIMIT_MS, onLab: (its: Lab) => (lab = its) } as const;
      outcomes.push(await runTest(test, subject, options));
    } catch (error) {
      failure = { error };
    }
    // Node reports what nobody caught only now and then; it is the reason for what a test finds later.
    await new Promise((resolve) => realSetImmediate(resolve));
    if (uncaught.length > 0) failure = { error: uncaught[0] };
    if (failure === undefined) continue;
    tellFailure(test, seed, failure.error, job, isBrief);
    return false;
  }
  const lines = outcomes.length === 1 ? outcomes[0]!.lines : summary(test.title, outcomes, realNow() - started);
  print(lines.filter((line) => line !== heading).map((line) => line.replace(heading, "  ...")));
  return true;
}

/** The first failure is explained in full; the others often have the same reason. */
function tellFailure(test: LabTest, seed: number, error: unknown, job: Job, isBrief: boolean): void {
  const text = messageOf(error);
  const replay = `npx kvraft lab "${test.title}"${job.file && ` ${shellWord(job.file)}`} --seed ${seed}`;
  print([`  ... FAILED: ${text}`]);
  if (isBrief) {
    print([`  Explain it: ${replay}`]);
    return;
  }
  const journal = lab?.journal ?? null;
  const page = join(job.folder, `${test.title.replaceAll(/[^\w]+/g, "-").replace(/-$/, "")}.html`);
  print([...explain(error, placesOf(error), journal), ""]);
  if (journal !== null) print([writePage(page, recordOf(journal, { title: test.title, seed, replay, text }))]);
  print([`  Run this test alone: ${replay}`, ""]);
}

function writePage(page: string, record: RunRecord): string {
  try {
    mkdirSync(dirname(page), { recursive: true });
    writeInspector(page, record);
    return `  See the whole run in a browser: ${page}`;
  } catch (error) {
    return `  There is no page of this run: ${messageOf(error)}`;
  }
}
