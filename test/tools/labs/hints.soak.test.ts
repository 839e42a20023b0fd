// No hint may blame correct code. These tests ask for hints at many moments of correct runs, as if a test had failed there.

import { expect, test } from "vitest";

import { UNDECIDED } from "../../../tools/labs/causes.js";
import { hintsOf } from "../../../tools/labs/hints.js";
import { LabError, type Lab } from "../../../tools/labs/lab.js";
import { runTest } from "../../../tools/labs/run.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { firstFailure, RAFT_TESTS } from "./explained.js";
import * as store from "./student-kv.js";
import { compile, CORRECT, edited, studentOf } from "./student-variants.js";

const FAILURES = [undefined, "elects", "agrees", "answers", "linearizable", "sameLogs", "inOrder"] as const;
const EVERY_MS = 1300;

/** Returns the hints that name a mistake, of all that these tests could have given. */
async function accusations(tests, subject): Promise<string[]> {
  const found = new Set<string>();
  let moments = 0;
  for (const labTest of tests) {
    const onLab = (lab: Lab): void => {
      const ask = (): void => {
        lab.clock.setTimeout(ask, EVERY_MS);
        if (lab.journal === null) return;
        moments++;
        lab.journal.look();
        const hints = FAILURES.flatMap((broken) => hintsOf(lab.journal!, new LabError("failed", broken)));
        for (const hint of hints) if (!hint.includes(UNDECIDED)) found.add(`${labTest.title}: ${hint}`);
      };
      lab.clock.setTimeout(ask, 50);
    };
    await runTest(labTest, subject, { seed: 1, time: "virtual", realLimitMs: 60_000, onLab });
  }
  expect(moments).toBeGreaterThan(tests.length);
  return [...found];
}

test.each(Object.keys(CORRECT))("no hint accuses a correct Raft: %s", async (shape) => {
  const tests = RAFT_TESTS.filter(({ title }) => /election|extra: |rejoin|more persistence|\(crash\)/.test(title));
  expect(
    await accusations(
      tests.filter(({ isRule }) => !isRule),
      CORRECT[shape]!(),
    ),
  ).toEqual([]);
});

test("no hint accuses a correct store", async () => {
  const tests = SUITES["3A"].tests.filter(({ title }) => /^rule: |progress in majority|same key/.test(title));
  expect(await accusations(tests, subjectOf(store, "kv.ts", "3A"))).toEqual([]);
});

test("a commit index from numbers sorted as text is not blamed on the vote", async () => {
  const sorted =
    "const stored = this.peers.map((_, i) => (i === this.me ? this.lastIndex() : this.matchIndex[i])).sort();";
  const source = edited([
    ["const copies = 1 +", `${sorted} index = stored[Math.floor((stored.length - 1) / 2)]; const copies = 1 +`],
    ["this.isMajority(copies) && ", "index > this.base && "],
  ]);
  const failure = await firstFailure(
    RAFT_TESTS.filter(({ isRule }) => !isRule),
    studentOf(compile(source)),
  );
  expect(failure?.hints).toEqual([expect.stringContaining("only to an index that a majority has stored")]);
});
