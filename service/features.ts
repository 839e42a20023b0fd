/**
 * The cluster version that a command or query needs, by its feature. A client confirms that version before it sends
 * such a call, and a leader refuses the command below it (versions.ts).
 *
 * This release serves only from version 6 on. These entries matter beside 0.13.0, whose `openStore` stays at version 4
 * until a client asks for more, and whose nodes may be held at any version.
 */
export const SINCE = {
  /** Keys are ordered by their UTF-8 bytes. */
  byteKeys: 2,
  /** Keys can be listed in reverse order, and with their TTLs. */
  listFlags: 3,
  /** A step of a transaction adds to an integer, within bounds. */
  incrementSteps: 5,
  /** A transaction's lists may have 10,000 elements instead of 1,024. */
  largeTransactions: 6,
} as const;
