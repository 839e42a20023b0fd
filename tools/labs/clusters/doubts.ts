// A check of the lab tester. A put may return ErrMaybe ("outcome unknown") only if the clerk had to resend it.

import type { ClerkLink } from "./clerk-link.js";
import type { VersionedClerk } from "../contract-2025.js";
import { LabError } from "../lab-error.js";

/**
 * Wraps a versioned clerk so that an ErrMaybe without a reason fails the test. `needsNoResend` says whether nothing has
 * happened that could make the clerk resend the put that has just returned.
 */
export function rejectNeedlessErrMaybe(
  clerk: VersionedClerk,
  link: ClerkLink,
  needsNoResend: () => boolean,
): VersionedClerk {
  return {
    get: (key) => clerk.get(key),
    put: async (key, value, version) => {
      const before = link.sent;
      const result = await clerk.put(key, value, version);
      const sent = link.sent - before;
      if (result !== "ErrMaybe" || (sent > 1 && !needsNoResend())) return result;
      const why =
        sent > 1
          ? `after ${sent} requests, although no message was lost and the server that answered its last call still leads`
          : "although it was sent only once; resend a put until the server replies";
      throw new LabError(`put(${key}) at version ${version} returned ErrMaybe ${why}`, "maybe");
    },
  };
}
