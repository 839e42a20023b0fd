// Copies the files of the npm package out of a built clone of the repository.
//
// In a clone, `kvraft` looks for changed sources at every start, and has files that users lack. So tests and benchmarks
// start a copy of the package.

import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";

const DECLARATIONS = "dist/**/*.d.ts";

/** Copies the files that npm would pack. */
export function copyPackedFiles(from: string, to: string): void {
  for (const file of packedFiles(from)) cpSync(join(from, file), join(to, file));
}

/** Returns the folder of the copy that `installPackage` makes. It finds its dependencies in the clone at `root`. */
export function installedDirectory(root: string): string {
  return join(root, "build/installed");
}

/** Updates the copy of a built clone's package. Another run may be using or updating the copy meanwhile. */
export function installPackage(root: string): void {
  const directory = installedDirectory(root);
  const files = packedFiles(root);
  const temporary = `${directory}.${process.pid}.tmp`;
  for (const file of files) {
    const copy = join(directory, file);
    if (existsSync(copy) && statSync(copy).mtimeMs > statSync(join(root, file)).mtimeMs) continue;
    mkdirSync(dirname(copy), { recursive: true });
    cpSync(join(root, file), temporary);
    renameSync(temporary, copy);
  }
  for (const file of readdirSync(directory).flatMap((name) => filesAt(directory, name))) {
    if (!files.includes(file)) rmSync(join(directory, file), { force: true });
  }
}

function packedFiles(root: string): string[] {
  const { files } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { files: string[] };
  const excluded = files.filter((entry) => entry.startsWith("!")).flatMap((entry) => filesAt(root, entry.slice(1)));
  return ["package.json", "LICENSE", "README.md", ...files]
    .flatMap((entry) => filesAt(root, entry))
    .filter((file) => !excluded.includes(file));
}

function filesAt(root: string, entry: string): string[] {
  if (entry === DECLARATIONS) return filesAt(root, "dist").filter((file) => file.endsWith(".d.ts"));
  const path = join(root, entry);
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return [];
  if (!stats.isDirectory()) return [entry];
  return readdirSync(path).flatMap((name) => filesAt(root, `${entry}/${name}`));
}
