// The lab tester's reference solution of the lab `lock`: a lock on one key of a store with versioned puts.

import type { Lock, RuntimeOptions, VersionedClerk } from "../contract-2025.js";
import { randomText } from "../values.js";

const POLL_MS = 10;

/**
 * Creates the shipped solution of the lab `lock`. The key `name` holds the holder's random id, or "" if the lock is
 * free.
 */
export function makeLock(clerk: VersionedClerk, name: string, { runtime }: RuntimeOptions): Lock {
  const id = randomText(runtime.random, 12);
  return {
    async acquire() {
      for (;;) {
        // After ErrMaybe, this read tells whether the put was applied.
        const { value, version } = await clerk.get(name);
        if (value === id) return;
        if (value !== "") {
          await runtime.clock.sleep(POLL_MS);
        } else if ((await clerk.put(name, id, version)) === "OK") {
          return;
        }
      }
    },
    async release() {
      const { value, version } = await clerk.get(name);
      // Only the holder writes a held lock, so ErrMaybe means that the put was applied.
      if (value === id) await clerk.put(name, "", version);
    },
  };
}
