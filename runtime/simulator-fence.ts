// Keeps simulated code from using the real runtime, which it could reach because both run in one process.
//
// Each real runtime has the method `Internal.refuseSimulated`, which calls `simulatorFence.refusal`. Other runtimes
// lack that method, so `refuseIfSimulated` lets them pass.

import * as Internal from "./internal-keys.js";
import { processWide } from "./process-wide.js";
import type { Runtime } from "./types.js";

/** The simulator sets `refusal`, which returns an error if simulated code is running. */
export const simulatorFence = processWide<{ refusal?: () => Error | undefined }>("simulatorFence", () => ({}));

/**
 * @throws KvraftError (NOT_DETERMINISTIC) if simulated code is about to start a node or a client on the real runtime.
 */
export function refuseIfSimulated(runtime: Runtime): void {
  const error = runtime[Internal.refuseSimulated]?.();
  if (error !== undefined) throw error;
}
