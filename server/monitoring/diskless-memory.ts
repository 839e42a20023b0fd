// Warns before a store without a disk outgrows the memory of its process. Such a store can count on an eighth of the
// memory, but its limit may be higher: the default never falls below the heap's limit (../config/state-limits.ts).

import type { Runtime } from "../../runtime/index.js";
import type { ResolvedNode } from "../config/config.js";
import { disklessStateOf, memoryOf, stateLimitsOf } from "../config/state-limits.js";

/** Takes the size of a group's state, and warns the first time that it is too large for the memory. */
export type MemoryCheck = (bytes: number) => void;

const mebibytes = (bytes: number): string => `${Number((bytes / 2 ** 20).toFixed(1))} MiB`;

/**
 * Returns the check for a node's key/value groups, or undefined if the node has a disk or its limit fits the memory.
 * `maxMemoryBytes` is the memory that the program has stated, if any.
 */
export function disklessMemoryCheck(
  config: ResolvedNode,
  runtime: Runtime,
  maxMemoryBytes: number | undefined,
  warn: (message: string) => void,
): MemoryCheck | undefined {
  const stated = { ...config, maxMemoryBytes };
  const safeBytes = disklessStateOf(stated, runtime);
  const { stateBytes } = stateLimitsOf(config, runtime);
  if (config.enableDataPersistence || stateBytes <= safeBytes) return undefined;
  let hasWarned = false;
  return (bytes) => {
    if (hasWarned || bytes <= safeBytes) return;
    hasWarned = true;
    warn(
      `a store in memory has passed ${mebibytes(safeBytes)}, and may grow to ${mebibytes(stateBytes)}. It needs up to ` +
        `six times its size, so the process may outgrow its ${mebibytes(memoryOf(stated, runtime).memoryBytes)} of ` +
        `memory. Set maxStateBytes to ${safeBytes} or less, keep the store on disk, or give the process more memory`,
    );
  };
}
