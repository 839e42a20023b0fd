// The nodes' heap sizes in a plan. nodes/memory.ts applies them.

import { forkRandom, integer, listOf, SeededRandom } from "../../../runtime/index.js";
import { chance, pick } from "./random.js";

/** The fraction of the seeds whose nodes have limited heaps. */
const SHARE = 2 / 3;
const HEAPS_MIB = [128, 256, 1024, 4096];
const NODES = 7;

/** The heaps of whole nodes in MiB, by node id. The list repeats for higher ids. */
export const heapsPlan = listOf(integer(64), "heap sizes");

interface WithHeaps {
  readonly heapsMib?: readonly number[];
}

/** Draws unequal heaps for some seeds. In the others, the nodes know no limit of their memory. */
export function generateHeaps(seed: number): WithHeaps {
  const random = forkRandom(new SeededRandom(seed), "heaps");
  return chance(random, SHARE) ? { heapsMib: Array.from({ length: NODES }, () => pick(random, HEAPS_MIB)) } : {};
}

/** Returns the plan with unlimited memory, or null if it has that already. */
export function withoutHeaps<P extends WithHeaps>({ heapsMib, ...plan }: P): Omit<P, "heapsMib"> | null {
  return heapsMib === undefined ? null : plan;
}

export function describeHeaps(heapsMib: readonly number[] | undefined): string[] {
  return heapsMib === undefined ? [] : [`heaps of ${heapsMib.join("/")} MiB`];
}
