import { execFileSync } from "node:child_process";

import type { Mutant } from "./mutant.js";

/** Any this many consecutive parts contain every mutant. */
export const PARTS = 100;

/** Returns a number that the last commit's files determine. It chooses the part, so a commit always gets the same verdict. */
export function commitSeed(root: string): number {
  const tree = execFileSync("git", ["rev-parse", "HEAD^{tree}"], { cwd: root, encoding: "utf8" });
  return Number.parseInt(tree.slice(0, 10), 16);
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
