import { execFileSync } from "node:child_process";

import type { Mutant } from "./mutant.js";

/** Any this many consecutive parts contain every mutant. */
export const PARTS = 100;

/** Returns a number that the last commit's files determine. It chooses the part, so a commit always gets the same verdict. */
export function commitSeed(root: string): number {
  const tree = execFileSync("git", ["rev-parse", "HEAD^{tree}"], { cwd: root, encoding: "utf8" });
  return Number.parseInt(tree.slice(0, 10), 16);
}

/** Returns one part of the rotation. The list is sorted by subject, so a part spreads over the modules. */
export function partOf(mutants: readonly Mutant[], part: number): Mutant[] {
  return mutants.filter((_, i) => i % PARTS === part % PARTS);
}
