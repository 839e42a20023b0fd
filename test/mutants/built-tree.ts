// Runs the test files that start kvraft as a process, or load it as a package. A plugin of vitest cannot plant a bug
// there, so they run in a copy of the project that is built with the bug.

import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, join, relative } from "node:path";
import { promisify } from "node:util";

import { buildRelease, RELEASES } from "../../tools/launcher/index.js";
import { inChild, type Answer } from "./child.js";
import type { ScriptJob } from "./job.js";

const NOT_COPIED = /^(\.git|node_modules|build|kvraft-.*)$/;

const isReleaseTest = (file: string): boolean => file.endsWith(".release.ts");

export const needsBuiltTree = (file: string): boolean => file.startsWith("test/system/") || isReleaseTest(file);

/** One copy serves all jobs, which take turns in it. So each job needs only an incremental build. */
export class BuiltTree {
  readonly #root: string;
  readonly #copy: string;
  #lastTurn: Promise<unknown> = Promise.resolve();

  /** The first job copies the project from `root` to `copy`. */
  constructor(root: string, copy: string) {
    this.#root = root;
    this.#copy = copy;
  }

  /** Runs a job in the copy, with the worker in `compiled`. Rejects if a build fails. */
  run(compiled: string, job: ScriptJob): Promise<Answer> {
    const turn = this.#lastTurn.then(() => this.#run(compiled, job));
    this.#lastTurn = turn.catch(() => {});
    return turn;
  }

  async #run(compiled: string, job: ScriptJob): Promise<Answer> {
    if (!existsSync(this.#copy)) this.#copyProject();
    const isOfReleases = job.files.some(isReleaseTest);
    if (isOfReleases) await this.#linkReleases();

    const inCopy = (path: string): string => join(this.#copy, relative(this.#root, path));
    for (const [path, text] of job.changed) writeFileSync(inCopy(path), text);
    try {
      await promisify(execFile)(process.execPath, ["scripts/build.mjs"], { cwd: this.#copy });
      const setup = isOfReleases ? "test/releases/setup.ts" : "test/harness/runner/compiled.ts";
      return await inChild(compiled, { ...job, root: this.#copy, changed: [], setup });
    } finally {
      for (const [path] of job.changed) writeFileSync(inCopy(path), readFileSync(path));
    }
  }

  #copyProject(): void {
    for (const name of readdirSync(this.#root).filter((each) => !NOT_COPIED.test(each))) {
      // The build compares modification times to find what is up to date in dist/.
      cpSync(join(this.#root, name), join(this.#copy, name), { recursive: true, preserveTimestamps: true });
    }
    this.#link("node_modules");
  }

  /** Lets the copy use the project's git history, and its cached builds of releases. */
  async #linkReleases(): Promise<void> {
    const latest = basename(await buildRelease(this.#root, RELEASES.at(-1)!));
    mkdirSync(join(this.#copy, "build/releases"), { recursive: true });
    for (const path of [".git", `build/releases/${latest}`, `build/releases/${latest}-libraries`]) this.#link(path);
  }

  #link(path: string): void {
    const target = join(this.#root, path);
    const link = join(this.#copy, path);
    if (existsSync(target) && !existsSync(link)) symlinkSync(target, link);
  }
}
