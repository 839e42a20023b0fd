import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect } from "vitest";

import { ROOT } from "../../harness/documents.js";
import { scratch } from "../../harness/process/nodes.js";
import { PROGRAM } from "../../harness/process/processes.js";

/** The folder of the current test, in which the commands run. */
export const project = { folder: "" };

export function useEmptyFolder(): void {
  project.folder = scratch();
}

export function lab(...args: string[]): { readonly status: number | null; readonly output: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, [PROGRAM, "lab", ...args], {
    cwd: project.folder,
    encoding: "utf8",
  });
  return { status, output: stdout + stderr };
}

/** The skeleton with a change, and whether its tests pass. */
export function labOf(part: string, from: string, to: string): ReturnType<typeof lab> {
  const skeleton = readFileSync(join(ROOT, "tools/labs/project/raft.ts"), "utf8").replace(
    '"../index.js"',
    '"kvraft/labs"',
  );
  expect(skeleton).toContain(from);
  writeFileSync(join(project.folder, "raft.ts"), skeleton.replace(from, to));
  return lab(part);
}
