// Installs the libraries with which a release has tested its recipes and examples, such as Express.

import { execFile } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { releaseDirectory, type Release } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";

const run = promisify(execFile);

export const librariesDirectory = (release: Release): string => `${releaseDirectory(ROOT, release)}-libraries`;

/** Installs the libraries of a built release, unless they are cached. */
export async function installLibraries(release: Release): Promise<void> {
  const directory = librariesDirectory(release);
  if (existsSync(directory)) return;
  const cwd = `${directory}.partial`;
  mkdirSync(cwd, { recursive: true });
  const dependencies = {};
  for (const project of ["adapters", "examples"]) {
    const manifest = readFileSync(
      join(releaseDirectory(ROOT, release), "test/package", project, "package.json"),
      "utf8",
    );
    Object.assign(dependencies, JSON.parse(manifest).devDependencies);
  }
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ private: true, dependencies }));
  // No indirect dependency may be younger than the release, so that every run gets the same ones.
  const { stdout: date } = await run("git", ["show", "--no-patch", "--format=%cI", release.commit], { cwd: ROOT });
  const flags = ["--before", date.trim(), "--legacy-peer-deps", "--ignore-scripts", "--no-audit", "--no-fund"];
  await run("npm", ["install", ...flags], { cwd });
  renameSync(cwd, directory);
}
