// Which lab must catch which mutant: the rules of Figures 2 and 13 in the paper's order, then deduplication and reads.
//
// The labs' persister writes at once, and their store applies entries without delay. So they miss a reply that
// overtakes its disk write, and a read that overtakes the applying of an entry. Other tests and the sweep catch those
// mutants.

import { GUARANTEES } from "../../tools/labs/guarantees.js";
import type { Part } from "../../tools/labs/test.js";
import type { LabCheck } from "./mutant.js";

type Row = readonly [mutant: string, part: Part, test: string];

/** Each key is the text by which the failure must name the rule. */
const BY_RULE: Readonly<Record<string, readonly Row[]>> = {
  "Figure 2, persistent state": [
    ["term-forgotten", "2C", "the term of a request survives"],
    ["vote-not-stored", "2C", "a vote survives"],
    ["log-not-stored", "2C", "a follower's log survives"],
    ["own-vote-not-stored", "2C", "own vote survive"],
  ],
  "Figure 2, volatile state on all servers": [["restart-commits-the-log", "2C", "applies its log again"]],
  "Figure 2, state of leaders": [["match-index-kept", "2B", "forgets the progress"]],
  "Figure 2, AppendEntries RPC, arguments": [["commit-not-announced", "2B", "tells its followers"]],
  "Figure 2, AppendEntries RPC, step 1": [["deposed-leader-obeyed", "2A", "an AppendEntries of an older term"]],
  "Figure 2, AppendEntries RPC, step 2": [["previous-term-not-compared", "2B", "refuses entries that do not follow"]],
  "Figure 2, AppendEntries RPC, step 3": [["always-truncates", "2B", "a late request removes no entries"]],
  "Figure 2, AppendEntries RPC, steps 3 and 4": [["conflicts-not-noticed", "2B", "a conflict removes"]],
  "Figure 2, AppendEntries RPC, step 4": [["overlapping-append-dropped", "2B", "only the entries that it lacks"]],
  "Figure 2, AppendEntries RPC, step 5": [
    ["commit-beyond-the-message", "2B", "commits no further"],
    ["follower-never-commits", "2B", "once and in order"],
  ],
  "Figure 2, RequestVote RPC, arguments": [["candidate-claims-its-term", "2B", "reports its last entry"]],
  "Figure 2, RequestVote RPC, step 1": [["stale-candidate-gets-votes", "2A", "a RequestVote of an older term"]],
  "Figure 2, RequestVote RPC, step 2": [
    ["two-votes-in-a-term", "2A", "votes for one candidate"],
    ["heartbeat-clears-the-vote", "2A", "votes for one candidate"],
    ["vote-kept-in-a-new-term", "2A", "the first candidate of a term"],
    ["any-log-gets-votes", "2B", "with an up-to-date log"],
    ["longer-log-wins", "2B", "with an up-to-date log"],
    ["newer-and-longer-log-wins", "2B", "with an up-to-date log"],
  ],
  "rules for all servers": [
    ["last-commit-not-applied", "2B", "once and in order"],
    ["later-term-of-candidates-ignored", "2A", "newer term of a request"],
    ["later-term-of-leaders-ignored", "2A", "newer term of a request"],
    ["later-term-in-answers-ignored", "2A", "adopts the newer term of a reply"],
  ],
  "Figure 2, rules for followers": [
    ["no-election-timeout", "2A", "hears nothing"],
    ["heartbeat-keeps-the-timer", "2A", "a heartbeat resets"],
    ["granted-vote-keeps-the-timer", "2A", "granting a vote resets"],
    ["denied-votes-reset-the-timer", "2A", "a refused request does not reset"],
    ["deposed-leader-resets-the-timer", "2A", "a refused request does not reset"],
  ],
  "Figure 2, rules for followers and candidates": [
    ["election-in-the-same-term", "2A", "hears nothing"],
    ["one-voter-not-asked", "2A", "hears nothing"],
  ],
  "Figure 2, rules for candidates": [
    ["candidate-keeps-its-vote-free", "2A", "votes for itself"],
    ["vote-dropped-on-step-down", "2A", "votes for itself"],
    ["no-random-timeouts", "2A", "tries again after a random timeout"],
    ["candidate-never-retries", "2A", "tries again after a random timeout"],
    ["election-needs-all-votes", "2A", "the votes of a majority make"],
    ["votes-of-a-minority", "2A", "fewer votes than a majority"],
    ["votes-of-an-earlier-term", "2A", "a vote of an earlier term"],
    ["candidate-ignores-the-leader", "2A", "yields to the leader"],
  ],
  "Figure 2, rules for leaders": [
    ["idle-leader-is-silent", "2A", "sends heartbeats"],
    ["start-returns-the-next-index", "2B", "appends a command and sends it"],
    ["entries-not-sent", "2B", "appends a command and sends it"],
    ["answers-count-for-everything-sent", "2B", "confirms only the entries"],
    ["answers-of-an-earlier-leadership", "2B", "ignores replies of its earlier terms"],
    ["next-index-never-lowered", "2B", "repairs logs"],
    ["leader-never-commits", "2B", "commits what a majority stores"],
    ["commit-by-a-minority", "2B", "only a minority stores"],
    ["old-terms-commit-by-counting", "2B", "counts copies only"],
  ],
  "Figure 13, arguments": [["snapshot-sent-with-the-current-term", "2D", "in place of discarded entries"]],
  "Figure 13, results": [["term-of-snapshot-reply-ignored", "2D", "InstallSnapshot deposes"]],
  "Figure 13, step 1": [["stale-leader-installs-snapshot", "2D", "an InstallSnapshot of an older term"]],
  "Figure 13, step 2": [["chunks-of-two-leaders-mixed", "2D", "the first chunk of another snapshot"]],
  "Figure 13, step 3": [["chunk-offset-ignored", "2D", "goes to its offset"]],
  "Figure 13, step 4": [["first-chunk-installed", "2D", "waits for the last chunk"]],
  "Figure 13, step 5": [["installed-snapshot-not-stored", "2D", "an installed snapshot survives"]],
  "Figure 13, steps 5 and 6": [["late-snapshot-applied", "2D", "does not take the service back"]],
  "Figure 13, step 6": [["snapshot-drops-matching-log", "2D", "follow a matching snapshot"]],
  "Figure 13, step 7": [["snapshot-keeps-foreign-log", "2D", "replaces a log that conflicts"]],
  "Figure 13, steps 7 and 8": [["snapshot-not-applied", "2D", "ahead of its log"]],
  [GUARANTEES.exactlyOnce]: [
    ["no-dedup", "3A", "a resent append takes effect once"],
    ["retry-under-a-new-number", "3A", "a resent append takes effect once"],
    ["waiters-by-index-alone", "3A", "the result of another entry"],
    ["snapshot-forgets-what-was-applied", "3B", "a snapshot knows the appends"],
  ],
  [GUARANTEES.linearizable]: [
    ["leader-reads-locally", "3A", "a majority has confirmed it"],
    ["any-server-reads-locally", "3A", "a majority has confirmed it"],
    ["reads-before-the-first-commit", "3A", "committed an entry of its term"],
  ],
};

/** The checks by the name of their mutant. */
export const LAB_CHECKS: ReadonlyMap<string, LabCheck> = new Map(
  Object.entries(BY_RULE).flatMap(([rule, rows]) =>
    rows.map(([mutant, part, test]) => [mutant, { part, test, rule }] as const),
  ),
);
