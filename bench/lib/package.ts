// Loads a built kvraft package for a benchmark: this version, or a "rival" such as an earlier release. It is reached
// only through `bin` and `exports` of its package.json, because only those are the same in every release.

import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

import type * as Server from "../../server/index.js";
import { buildRelease, COMPATIBLE_RELEASES, installedDirectory } from "../../tools/launcher/index.js";

/** The clone. The benchmarks run from its folder build/bench. */
export const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/** The package as users get it. bench/main.ts makes this copy. */
export const INSTALLED = installedDirectory(ROOT);
export const PROGRAM = join(INSTALLED, "kvraft.cjs");

/** Loads an import path from that copy, whose classes are those of a node that `PROGRAM` has started. */
export const requireInstalled = createRequire(PROGRAM);

export const RIVAL_VERSIONS = COMPATIBLE_RELEASES.map(({ version }) => version).join(", ");

export interface Package {
  readonly name: string;
  /** The script of the `kvraft` command. */
  readonly script: string;
  readonly connect: typeof Server.connect;
  readonly openStore: typeof Server.openStore;
}

interface Manifest {
  readonly bin: { readonly kvraft: string };
  readonly exports: { readonly "./server": { readonly import?: string; readonly default: string } };
}

export async function loadPackage(name: string, directory: string): Promise<Package> {
  const { bin, exports } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8")) as Manifest;
  const entry = resolve(directory, exports["./server"].import ?? exports["./server"].default);
  if (!existsSync(entry)) throw new Error(`${directory} is not built; run \`npm ci && npm run build\` there`);
  const { connect, openStore } = (await import(pathToFileURL(entry).href)) as typeof Server;
  return { name, script: resolve(directory, bin.kvraft), connect, openStore };
}

/** Loads a release by its version or name, which builds it on first use, or else the package in a folder. */
export async function loadRival(rival: string): Promise<Package> {
  const release = COMPATIBLE_RELEASES.find(({ name, version }) => rival === name || rival === version);
  if (release !== undefined) return loadPackage(release.name, await buildRelease(ROOT, release));
  // The folder build/ of a clone stands for the clone.
  const folders = existsSync(rival) ? [rival, join(rival, "..")] : [];
  const directory = folders.find((folder) => existsSync(join(folder, "kvraft.cjs")));
  if (directory !== undefined) return loadPackage(rival, directory);
  throw new Error(
    `--rival ${rival} is unknown; name etcd, a release (${RIVAL_VERSIONS}) or the folder of a kvraft package`,
  );
}
