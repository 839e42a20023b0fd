import type { Mutant } from "./mutant.js";

/** Any this many consecutive parts contain every mutant. */
export const PARTS = 100;

/** Returns one part of the rotation. The list is sorted by subject, so a part spreads over the modules. */
export function partOf(mutants: readonly Mutant[], part: number): Mutant[] {
  return mutants.filter((_, i) => i % PARTS === part % PARTS);
}
