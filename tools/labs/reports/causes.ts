// The wording of the hints that the lab tester gives a student after a failed test. A hint states as fact only what the
// run has shown. If several mistakes could lead there, it lists the rules that could be broken, and says that it cannot
// tell which.

export const UNDECIDED = "The run does not show the cause. Check each of these:";

/** Returns a hint that lists rules, each on its own line, after what was observed. */
export function undecided(observed: string, rules: readonly (string | false)[]): string {
  const lines = rules.filter((rule) => rule !== false).map((rule) => `\n  · ${rule}`);
  return `${observed} ${UNDECIDED}`.trimStart() + lines.join("");
}

export const PERSIST_LOG =
  "Persist the log after every change, both in start() and when a follower appends entries, and restore it in makeRaft.";

export const UP_TO_DATE =
  "Grant a vote only if the candidate's log is up-to-date: compare the terms of the last entries, and the lengths only if those are equal (§5.4.1).";

export const BY_MAJORITY =
  "Advance commitIndex only to an index that a majority has stored, by the successful replies of this term (§5.3).";

export const OWN_TERM =
  "Do not commit an entry of an older term by counting replicas: advance commitIndex to N only if log[N].term is currentTerm (§5.4.2).";

export const CONSISTENCY =
  "Apply the consistency check, replace only entries that conflict, and commit no further than the request's last entry (§5.3).";

/** Returns the hint for a committed entry that was lost or replaced. Any of Raft's rules for the log can cause that. */
export function lostEntryHint(hasRestarts: boolean): string {
  return undecided("", [BY_MAJORITY, OWN_TERM, UP_TO_DATE, CONSISTENCY, hasRestarts && PERSIST_LOG]);
}
