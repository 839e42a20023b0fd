import type { Mutant } from "./mutant.js";

/** Bugs that show when a process does not run for a while. */
export const stallMutants: readonly Mutant[] = [
  {
    name: "own-stall-counts-as-silence",
    bug: "a process that was stalled closes healthy connections, because it has read nothing from them meanwhile",
    edits: [["transport/channel.ts", "if (nowMs - dueMs > intervalMs) this.#discountStall(nowMs - dueMs);", ""]],
    scripts: ["test/transport/simulated.test.ts"],
  },
];
