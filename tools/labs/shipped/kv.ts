// Part of the lab tester's reference solutions: the client of the lab `kv` and of the labs 5A to 5C.

import type { Clerk } from "../../../kvraft/internal.js";
import type { VersionedClerk } from "../contract-2025.js";

/**
 * Puts kvraft's own clerk behind the lab's interface. The servers deduplicate its retries, so it never reports
 * ErrMaybe.
 */
export function adaptClerk(clerk: Pick<Clerk, "read" | "putIf">): VersionedClerk {
  return {
    async get(key) {
      const found = await clerk.read(key);
      return found ? { err: "OK", ...found } : { err: "ErrNoKey", value: "", version: 0 };
    },
    async put(key, value, version) {
      const result = await clerk.putIf(key, value, version);
      if (result.ok) return "OK";
      return result.version === 0 ? "ErrNoKey" : "ErrVersion";
    },
  };
}
