// `kvraft lab`, with which a student creates a project and runs the MIT 6.824 lab suites on it, once or after each
// save. The suites are in tools/labs, and run in a child process. lab-grade.ts has `kvraft lab grade`.

import { existsSync, watch } from "node:fs";
import { dirname, join, resolve } from "node:path";

import type { Command } from "commander";

import {
  flagOf,
  InvalidArgumentError,
  setting,
  integer,
  boolean,
  type Resolved,
  shell,
  visible,
} from "../../runtime/index.js";
import { compileProgram, CompileError } from "../labs/student/compile.js";
import type { TestResult } from "../labs/student/job.js";
import { TestProcess } from "../labs/student/process.js";
import { createProject } from "../labs/student/project.js";
import { foreignImportsOf, solves } from "../labs/student/shipped.js";
import { NEEDS } from "../labs/student/subject.js";
import { supervise, type JobResult } from "../labs/student/supervise.js";
import { chooseTests, OWN_SUITES, partsAfter, type Chosen } from "../labs/student/tests.js";
import { SUITES } from "../labs/suites/index.js";
import type { Part } from "../labs/test.js";
import { addCommand, readFlags, type CommandSpec } from "./command.js";
import { grade, gradeFlags, pointsText } from "./lab-grade.js";
import { Exit, type Outside } from "./outside.js";

/** The folder for the HTML pages of failed runs. */
const FOLDER = "kvraft-lab";
/** The debounce delay after a change, because editors write a file in several steps. */
const DEBOUNCE_MS = 50;

const labFlags = {
  seed: setting(
    integer(0, Number.MAX_SAFE_INTEGER - 1e6),
    1,
    "<number>",
    "random seed; the same seed gives the same run",
  ),
  seeds: setting(integer(1, 1e6), 1, "<number>", "run each test with this many seeds, from --seed upwards"),
  watch: setting(boolean, false, "", "run again whenever a file is saved"),
};
type LabFlags = Resolved<typeof labFlags> & { readonly json: boolean };

const footer = `
  kvraft lab init my-raft     create a project: a skeleton for each lab
  kvraft lab                  list all tests
  kvraft lab 2A               test raft.ts in this folder (3A and 3B: kv.ts)
  kvraft lab kvsrv            a lab of 2025: kvsrv, lock, rsm, kv, 5A, 5B or 5C
  kvraft lab 2A src/raft.ts   test another file
  kvraft lab "basic agree"    run the tests whose name contains this
  kvraft lab grade hand-ins   grade one hand-in, or a folder of them
  kvraft lab points           print the default points, to edit for --points

Exit codes: 0 no test failed, 1 one failed, 2 invalid command line
With grade: 0 all hand-ins were graded, 3 one was not, 6 --out cannot be written`;

/** Adds `kvraft lab`, which runs the test suites of MIT 6.824 on a student's own Raft. */
export function labCommand(program: Command, outside: Outside): void {
  const flags = { ...labFlags, ...gradeFlags };
  const completions = [...Object.keys(SUITES), "init", "grade", "points"];
  const spec: CommandSpec = { name: "lab", flags, footer, completions };
  addCommand(program, outside, spec, async (texts, [what, ...targets]) => {
    const { out } = outside;
    const given = { ...readFlags(flags, texts), json: texts["json"] !== undefined };
    if (what === "grade") {
      if (given.watch) throw new InvalidArgumentError("kvraft lab grade has no --watch");
      return grade(targets, seedsOf(given), given, outside);
    }
    const misplaced = Object.keys(gradeFlags).find((name) => name in texts && !(what === "points" && name === "parts"));
    if (misplaced !== undefined) throw new InvalidArgumentError(`${flagOf(misplaced)} is a flag of kvraft lab grade`);
    if (targets.length > (what === "points" ? 0 : 1)) {
      throw new InvalidArgumentError(`too many arguments: ${targets.at(-1)}; see kvraft lab --help`);
    }
    const [target] = targets;
    if (what === undefined) {
      out(`${listTests(given.json)}\n`);
    } else if (what === "points") {
      out(pointsText(given.parts));
    } else if (what === "init") {
      const advice = createProject(target);
      out(`${given.json ? JSON.stringify({ created: resolve(target!) }) : advice}\n`);
    } else {
      const run = new LabRun(chooseTests(what), target, given, outside);
      return given.watch ? run.again() : run.once();
    }
    return Exit.ok;
  });
}

const seedsOf = ({ seed, seeds }: LabFlags): number[] => Array.from({ length: seeds }, (_, i) => seed + i);

function listTests(json: boolean): string {
  const parts = OWN_SUITES.map(({ part, tests }) => ({ part, tests: tests.map(({ title }) => title) }));
  if (json) return JSON.stringify({ parts });
  return parts.map(({ part, tests }) => [part, ...tests].join("\n  ")).join("\n");
}

class LabRun {
  readonly #chosen: Chosen;
  readonly #entry: string;
  readonly #file: string;
  readonly #flags: LabFlags;
  readonly #outside: Outside;
  /** The source files of the last run, which --watch monitors. */
  #paths: readonly string[];

  constructor(chosen: Chosen, file: string | undefined, flags: LabFlags, outside: Outside) {
    const usual = NEEDS[chosen.part].file;
    this.#chosen = chosen;
    this.#file = file ?? "";
    this.#entry = resolve(file ?? usual);
    this.#flags = flags;
    this.#outside = outside;
    this.#paths = [this.#entry];
    if (existsSync(this.#entry)) return;
    const advice = file === undefined ? "; create a project with: npx kvraft lab init my-raft" : "";
    throw new InvalidArgumentError(`there is no file ${file ?? `${usual} in this folder`}${advice}`);
  }

  /** Runs the tests, and returns the exit code. `first` is the child process in which they begin. */
  async once(first = new TestProcess(), signal?: AbortSignal): Promise<number> {
    const { out, err } = this.#outside;
    const { json } = this.#flags;
    const { part } = this.#chosen;
    const titles = this.#chosen.tests.map(({ title }) => title);
    const seeds = seedsOf(this.#flags);
    let result: JobResult;
    let foreign: readonly string[] = [];
    try {
      const program = compileProgram(this.#entry);
      this.#paths = Object.keys(program.files);
      foreign = foreignImportsOf(program);
      const job = { program, part, titles, seeds, file: this.#file, folder: join(process.cwd(), FOLDER) };
      const printing = json ? { onOutput: err } : { onOutput: out, onText: out };
      result = await supervise(job, { first, ...printing, ...(signal && { signal }) });
    } catch (error) {
      first.stop("the files cannot be compiled");
      if (!(error instanceof CompileError)) throw error;
      const { message } = error;
      if (!json) {
        out(`${message}\n`);
        return Exit.no;
      }
      result = { tests: titles.map((title) => ({ title, status: "failed", message })), shipped: [] };
    }
    // `shipped` names the reference implementations from kvraft that the student's code has used.
    const { tests, shipped } = result;
    const ok = tests.every(({ status }) => status === "passed" || status === "skipped");
    const notes = notesOf(part, shipped, foreign);
    if (json) {
      out(`${visible(JSON.stringify({ part, seeds, ok, tests, shipped, notes }))}\n`);
    } else {
      out(`\n${[verdictLine(tests, part, this.#file), ...notes.map((note) => `Note: ${note}`)].join("\n")}\n`);
    }
    return ok ? Exit.ok : Exit.no;
  }

  /** Runs after each change until the process is interrupted. */
  async again(): Promise<number> {
    const out = this.#flags.json ? this.#outside.err : this.#outside.out;
    let next = new TestProcess();
    for (;;) {
      const obsolete = new AbortController();
      const running = this.once(next, obsolete.signal);
      // A save makes the results of the running tests obsolete.
      const changed = this.#untilChanged().then(() => obsolete.abort());
      await running;
      // Start the next test process early, so that it loads while the student edits.
      next = new TestProcess();
      out("Waiting for a change. Press Ctrl-C to stop.\n");
      await changed;
      out(`\n--- ${new Date().toLocaleTimeString()}\n`);
    }
  }

  /** Waits for a source file to change. It watches the folders, because many editors save by replacing the file. */
  async #untilChanged(): Promise<void> {
    const folders = new Set(this.#paths.map((path) => dirname(path)));
    await new Promise<void>((done) => {
      const watchers = [...folders].map((folder) =>
        watch(folder, (_, name) => {
          if (name === null || !/\.[jt]s$/.test(name)) return;
          for (const watcher of watchers) watcher.close();
          setTimeout(done, DEBOUNCE_MS);
        }),
      );
    });
  }
}

/** Says which code of the run was not the student's own, and whether grading accepts that. */
function notesOf(part: Part, shipped: readonly string[], foreign: readonly string[]): string[] {
  return [
    ...shipped.map((name) => {
      const verdict = solves(name, part) ? `; grading refuses it in ${part}` : "";
      return `this run used the shipped ${name} of "kvraft/labs"${verdict}.`;
    }),
    ...foreign.map((problem) => `${problem}.`),
  ];
}

function verdictLine(tests: readonly TestResult[], part: Part, file: string): string {
  const count = tests.length;
  const passed = tests.filter(({ status }) => status === "passed").length;
  const skipped = tests.filter(({ status }) => status === "skipped").length;
  if (skipped > 0) return `${passed} of ${count} tests passed; ${skipped} skipped, which earn no points`;
  if (passed < count) return `${passed} of ${count} tests passed`;
  if (count < SUITES[part].tests.length) return count === 1 ? "passed" : `all ${count} tests passed`;
  // A project that an earlier release has created lacks the skeletons of some parts.
  const next = file === "" ? partsAfter(part).filter((each) => existsSync(NEEDS[each].file)) : [];
  const again = shell`npx kvraft lab ${part} ${file ? [file] : []} --seeds 20`;
  return [
    `${part} is done: all ${count} tests passed.`,
    `Rarer bugs need more seeds:      ${again}`,
    ...next.map(
      (each, i) => `${(i === 0 ? "The next part:" : "Or, as in the course of 2023:").padEnd(33)}npx kvraft lab ${each}`,
    ),
  ].join("\n");
}
