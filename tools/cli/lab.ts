import { existsSync, watch } from "node:fs";
import { dirname, join, resolve } from "node:path";

import type { Command } from "commander";

import { InvalidArgumentError, setting, integer, boolean, type Resolved, shell } from "../../runtime/index.js";
import { compileProgram, CompileError } from "../labs/student/compile.js";
import { TestProcess } from "../labs/student/process.js";
import { createProject } from "../labs/student/project.js";
import { NEEDS, type Needs } from "../labs/student/subject.js";
import { chooseTests, OWN_SUITES, partsAfter, type Chosen } from "../labs/student/tests.js";
import { SUITES } from "../labs/suites/index.js";
import { addCommand, readFlags } from "./command.js";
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
type LabFlags = Resolved<typeof labFlags>;

const footer = `
  kvraft lab init my-raft     create a project: a skeleton for each lab
  kvraft lab                  list all tests
  kvraft lab 2A               test raft.ts in this folder (3A and 3B: kv.ts)
  kvraft lab kvsrv            a lab of 2025: kvsrv, lock, rsm, kv, 5A, 5B or 5C
  kvraft lab 2A src/raft.ts   test another file
  kvraft lab "basic agree"    run the tests whose name contains this

Exit codes: 0 all tests passed, 1 one failed, 2 invalid command line`;

/** Adds `kvraft lab`, which runs the test suites of MIT 6.824 on a student's own Raft. */
export function labCommand(program: Command, outside: Outside): void {
  const description = "test your own Raft with the suites of MIT 6.824";
  const usage = "lab [part|test|init] [file|folder]";
  addCommand(program, outside, { usage, description, flags: labFlags, footer }, async (texts, [what, target]) => {
    const { out } = outside;
    if (what === undefined) {
      out(`${listTests()}\n`);
      return Exit.ok;
    }
    if (what === "init") {
      out(`${createProject(target)}\n`);
      return Exit.ok;
    }
    const chosen = chooseTests(what);
    const run = new LabRun(chosen, target, readFlags(labFlags, texts), outside);
    return texts["watch"] === undefined ? run.once() : run.again();
  });
}

function listTests(): string {
  return OWN_SUITES.map(({ part, tests }) => [part, ...tests.map(({ title }) => `  ${title}`)].join("\n")).join("\n");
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
    const usual = (NEEDS[chosen.part] as Needs).file;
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

  async once(child = new TestProcess(this.#outside.out)): Promise<number> {
    const { out } = this.#outside;
    const { seed, seeds } = this.#flags;
    const { tests } = this.#chosen;
    try {
      const program = compileProgram(this.#entry);
      this.#paths = Object.keys(program.files);
      const verdict = await child.run({
        program,
        titles: tests.map(({ title }) => title),
        seeds: Array.from({ length: seeds }, (_, i) => seed + i),
        file: this.#file,
        folder: join(process.cwd(), FOLDER),
      });
      const { passed, isOver } = verdict;
      if (!isOver) out("The process that ran the tests has ended; the tests after this one did not run.\n");
      out(`\n${verdictLine(passed, this.#chosen, this.#file)}\n`);
      return passed === tests.length ? Exit.ok : Exit.no;
    } catch (error) {
      child.kill();
      if (!(error instanceof CompileError)) throw error;
      out(`${error.message}\n`);
      return Exit.no;
    }
  }

  /** Runs after each change until the process is interrupted. */
  async again(): Promise<number> {
    const { out } = this.#outside;
    let next = new TestProcess(out);
    for (;;) {
      const child = next;
      const running = this.once(child);
      let isOver = false;
      const changed = this.#untilChanged().then(() => {
        // A save makes the results of the running tests obsolete.
        if (!isOver) child.kill();
      });
      await running;
      isOver = true;
      // Start the next test process early, so that it loads while the student edits.
      next = new TestProcess(out);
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

function verdictLine(passed: number, { part, tests }: Chosen, file: string): string {
  const count = tests.length;
  if (passed < count) return `${passed} of ${count} tests passed`;
  if (count < SUITES[part].tests.length) return count === 1 ? "passed" : `all ${count} tests passed`;
  // A project that an earlier release has created lacks the skeletons of some parts.
  const next = file === "" ? partsAfter(part).filter((each) => existsSync((NEEDS[each] as Needs).file)) : [];
  const again = shell`npx kvraft lab ${part} ${file ? [file] : []} --seeds 20`;
  return [
    `${part} is done: all ${count} tests passed.`,
    `Rarer bugs need more seeds:      ${again}`,
    ...next.map(
      (each, i) => `${(i === 0 ? "The next part:" : "Or, as in the course of 2023:").padEnd(33)}npx kvraft lab ${each}`,
    ),
  ].join("\n");
}
