import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";

import { copyPackedFiles } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";

export const CURRENT_DIRECTORY = join(ROOT, "build/releases/current");

export interface Manifest {
  readonly version: string;
  readonly bin: { readonly kvraft: string };
  readonly exports: Readonly<Record<string, string | { readonly types: string | { readonly default: string } }>>;
}

export function readManifest(directory: string): Manifest {
  return JSON.parse(readFileSync(join(directory, "package.json"), "utf8")) as Manifest;
}

/** Copies the files that npm would pack, and links the dependencies. */
export function copyPackage(from: string, to: string): void {
  copyPackedFiles(from, to);
  symlinkSync(join(from, "node_modules"), join(to, "node_modules"));
}
