import { execFile } from "node:child_process";
import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { ROOT } from "../harness/documents.js";
import { copyPackage, CURRENT_DIRECTORY, directoryOf } from "./directories.js";
import { RELEASES, type Release } from "./releases.js";

const run = promisify(execFile);

/** Builds the releases that are not cached yet, and copies the current build as npm would pack it. */
export default async function setup(): Promise<void> {
  await Promise.all(RELEASES.filter((release) => !existsSync(directoryOf(release))).map(build));
  rmSync(CURRENT_DIRECTORY, { recursive: true, force: true });
  copyPackage(ROOT, CURRENT_DIRECTORY);
}

async function build(release: Release): Promise<void> {
  const { commit } = release;
  await run("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: ROOT }).catch((cause: unknown) => {
    const advice = "in a shallow clone, run `git fetch --unshallow`; without a clone, use `git clone`";
    throw new Error(`release ${commit} is not in the git history of ${ROOT}; ${advice}`, { cause });
  });
  console.log(`building release ${commit} ...`);
  // The rename at the end keeps an interrupted build out of the cache.
  const cwd = `${directoryOf(release)}.partial`;
  rmSync(cwd, { recursive: true, force: true });
  mkdirSync(cwd, { recursive: true });
  await run("git", ["archive", "--output", join(cwd, "sources.tar"), commit], { cwd: ROOT });
  await run("tar", ["-xf", "sources.tar"], { cwd });
  await run("npm", ["ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"], { cwd });
  await run("npm", ["run", "build"], { cwd });
  // With its build script beside it, the `kvraft` command would look for changed sources at every start.
  for (const file of ["sources.tar", "compile.mjs", "scripts/build.mjs"]) rmSync(join(cwd, file), { force: true });
  renameSync(cwd, directoryOf(release));
}
