import { spawnSync } from "node:child_process";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { readText, ROOT } from "../../harness/documents.js";
import { PROGRAM } from "../../harness/process/processes.js";

const SKELETONS = "tools/labs/project";

export interface LabRun {
  readonly status: number | null;
  readonly output: string;
}

/** Runs `kvraft lab` in `folder`. */
export function labIn(folder: string, args: readonly string[]): LabRun {
  const { status, stdout, stderr } = spawnSync(process.execPath, [PROGRAM, "lab", ...args], {
    cwd: folder,
    encoding: "utf8",
  });
  return { status, output: stdout + stderr };
}

/** Returns a skeleton as a student gets it. */
export function skeletonOf(file: string): string {
  return readText(`${SKELETONS}/${file}`).replace('"../index.js"', '"kvraft/labs"');
}

/** Writes all skeletons into `folder`. `kvraft lab init` does that too, but takes seconds to pack the package. */
export function writeSkeletons(folder: string): void {
  for (const file of readdirSync(join(ROOT, SKELETONS))) {
    if (file.endsWith(".ts")) writeFileSync(join(folder, file), skeletonOf(file));
  }
}
