// Tests for the codes of the errors that an adapter handles itself.

import { KvraftError } from "../runtime/index.js";

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return error instanceof KvraftError && codes.includes(error.code);
}

/** Whether the same call may succeed once the store is back. */
export function isOutage(error: unknown): boolean {
  return hasCode(error, "TIMEOUT", "UNAVAILABLE", "BUSY", "DISK_FULL", "STORE_FULL", "SESSION_EXPIRED", "GROUP_LEFT");
}
