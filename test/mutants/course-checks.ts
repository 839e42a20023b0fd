// The breaches of Figure 2 that MIT's own tests must catch on most seeds. docs/develop/mutants.md lists those that they
// miss.

import { FIXED_SEED } from "../harness/runner/depth.js";
import { MISTAKES } from "../tools/labs/mistakes.js";
import type { Edit } from "../tools/labs/student-variants.js";
import type { CourseJob } from "./job.js";

/** The seeds are fixed, because others could miss a bug by chance. */
export const COURSE_JOB: CourseJob = { kind: "course", firstSeed: FIXED_SEED, runs: 10 };

const editsOf = (name: string): readonly Edit[] => MISTAKES.find((mistake) => mistake.name === name)!.edits;

/** Each key is a mutant of raft/, and its value plants the same bug in examples/minimal/raft.ts. */
export const IN_BOTH: Readonly<Record<string, readonly Edit[]>> = {
  "any-log-gets-votes": editsOf("no up-to-date check"),
  "longer-log-wins": editsOf("up-to-date by length alone"),
  "two-votes-in-a-term": editsOf("no votedFor check"),
  "vote-kept-in-a-new-term": editsOf("votedFor not reset in a new term"),
  "votes-of-a-minority": [
    ["reply.voteGranted && this.isMajority(++votes)", "reply.voteGranted && this.isMajority(++votes + 1)"],
  ],
  "no-random-timeouts": editsOf("no randomized timeout"),
  "election-in-the-same-term": editsOf("the term not incremented"),
  "deposed-leader-obeyed": editsOf("a deposed leader's entries accepted"),
  "previous-term-not-compared": editsOf("no consistency check"),
  "conflicts-not-noticed": [["this.termAt(prevLogIndex + 1 + i) !== term", "this.termAt(prevLogIndex + 1 + i) === -1"]],
  "follower-never-commits": editsOf("followers do not apply"),
  "next-index-never-lowered": editsOf("nextIndex never lowered"),
  "answers-count-for-everything-sent": editsOf("matchIndex set from the current log"),
  "commit-by-a-minority": [["this.isMajority(copies)", "this.isMajority(copies + 1)"]],
  "log-not-stored": editsOf("the log not restored"),
};

/** In examples/minimal/raft.ts, MIT's tests catch these rarely or never. */
const ONLY_IN_RAFT = ["candidate-keeps-its-vote-free", "later-term-of-leaders-ignored", "commit-beyond-the-message"];

/** The names of the mutants. */
export const COURSE_CHECKS: ReadonlySet<string> = new Set([...Object.keys(IN_BOTH), ...ONLY_IN_RAFT]);
