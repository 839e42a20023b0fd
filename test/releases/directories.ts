import { cpSync, existsSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";

import { ROOT } from "../harness/documents.js";

export const CURRENT_DIRECTORY = join(ROOT, "build/releases/current");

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
