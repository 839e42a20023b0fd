import { cpSync, existsSync, readFileSync, realpathSync, symlinkSync } from "node:fs";
import { join } from "node:path";

import { ROOT } from "../harness/documents.js";

export const CURRENT_DIRECTORY = join(ROOT, "build/releases/current");

/** Returns the folder of the bundle from which a shallow run starts the nodes of the build in `directory`. */
export const bundleDirectory = (directory: string): string => join(directory, "bundled-node");

/** Returns the module that the `kvraft` command of a build runs as a node. Its place differs between releases. */
export function mainOf(directory: string): string {
  const places = ["dist/tools/cli/main.js", "dist/cli/main.js", "dist/server/cli.js"];
  return realpathSync(places.map((place) => join(directory, place)).find((path) => existsSync(path))!);
}

export interface Manifest {
  readonly version: string;
  readonly bin: { readonly kvraft: string };
  readonly files: readonly string[];
  readonly exports: Readonly<Record<string, string | { readonly types: string | { readonly default: string } }>>;
}

export function readManifest(directory: string): Manifest {
  return JSON.parse(readFileSync(join(directory, "package.json"), "utf8")) as Manifest;
}

/** Copies the files that npm would pack, and links the dependencies. */
export function copyPackage(from: string, to: string): void {
  for (const file of ["package.json", "README.md", ...readManifest(from).files]) {
    if (existsSync(join(from, file))) cpSync(join(from, file), join(to, file), { recursive: true });
  }
  symlinkSync(join(from, "node_modules"), join(to, "node_modules"));
}
