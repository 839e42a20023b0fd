import { execFileSync } from "node:child_process";

import type { Mutant } from "./mutant.js";

/** Any this many consecutive parts contain every mutant. */
export const PARTS = 20;

const SECONDS_A_DAY = 86_400;

/** Returns the number of the last commit's day. A rotation uses it, so that a commit gets the same verdict on any day. */
export function dayOfLastCommit(root: string): number {
  const seconds = Number(execFileSync("git", ["log", "-1", "--format=%at"], { cwd: root, encoding: "utf8" }));
  return Math.floor(seconds / SECONDS_A_DAY);
}

/** Returns the top-level folder in which the mutant plants its bug. */
export function moduleOf({ edits }: Mutant): string {
  const [file = ""] = edits[0] ?? [];
  return file.slice(0, file.indexOf("/"));
}

/** Returns one part of the rotation. It has mutants of every module, so those of a small module take their turn more often. */
export function partOf(mutants: readonly Mutant[], part: number): Mutant[] {
  const modules = [...new Set(mutants.map(moduleOf))];
  return modules.flatMap((module) => {
    const inModule = mutants.filter((mutant) => moduleOf(mutant) === module);
    const cycle = Math.min(inModule.length, PARTS);
    return inModule.filter((_, i) => i % cycle === part % cycle);
  });
}
