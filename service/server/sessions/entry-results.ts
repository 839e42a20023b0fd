// The types of an applied log entry's result. On the leader, ../proposer.ts turns it into the reply to the client.

import type { Result } from "../../results.js";

/**
 * The result of a log entry, which depends on its kind:
 * - For one client request, it lists the results of the commands.
 * - For a bundle, which is an entry with several requests, it lists one `Results` for each request.
 * - For an entry that opens a session, it is `[id]`.
 *
 * Null means that nothing was done, because the session does not exist or the session limit is reached.
 */
export type Results = readonly (Result | Results)[] | null;

/** Names for the outcomes of an entry. `Results` is a published type, so their shapes cannot change. */
export const Outcome = {
  /** The entry has taken effect, and has nothing to report. */
  done: (): Results => [],
  sessionOpened: (id: number): Results => [id],
  /** The servers have begun to compare their states as of this log index. */
  comparingAt: (index: number): Results => [index],
  /** No session was opened, because the table is full of active ones. */
  tooManySessions: null,
  /** Nothing was applied, because the entry's session is not open, or is another client's. */
  notAdmitted: null,
} as const;
