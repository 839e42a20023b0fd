// @module-tag slow

import { expect, test } from "vitest";

import * as shipped from "../../../tools/labs/index.js";
import { type Lab, LabError } from "../../../tools/labs/lab.js";
import { explain, messageOf } from "../../../tools/labs/report.js";
import { runTest } from "../../../tools/labs/run.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { literalsOfType } from "../../harness/documents.js";
import { byDepth, SEED } from "../../harness/runner/depth.js";
import { runSuite } from "../../harness/runner/runner.js";
import { type Mistake, planted } from "./solution-2023/mistakes.js";
import * as solution from "./solution-2023/shardsrv.js";

const student = subjectOf(solution, "shardsrv.ts", "4B");
const tests = [...SUITES["4A"].tests, ...SUITES["4B"].tests];

/** Runs one test, and returns the report that a student would read. */
async function reportOf(title: string, subject = student, onLab?: (lab: Lab) => void): Promise<string> {
  const labTest = tests.find((each) => each.title.startsWith(title))!;
  return runTest(labTest, subject, { seed: SEED, time: "virtual", realLimitMs: 60_000, onLab }).then(
    () => "passed",
    (error: unknown) => [messageOf(error), ...explain(error, [], null)].join("\n"),
  );
}

/** For each mistake, a test that fails and a part of its report. */
const CAUGHT: Record<Mistake, [title: string, report: RegExp]> = {
  "a join deals all shards afresh": [
    "minimal movement",
    /^shard \d: it moved from group \d to group \d, although both/,
  ],
  "a join takes no shard from the others": ["basic controller", /^configuration 2 is unbalanced: one group has 10/],
  "a move changes the previous configuration too": ["extra: ", /^shard \d: configuration \d+ gave it to .* and now to/],
  "a resent change is applied again": ["extra: ", /^\d+ changes have made \d+ configurations/],
  "a query returns the whole reply": ["basic controller", /^query\(\) returned .*isLeader.*expected a ShardConfig/],
  "the sessions stay behind": ["unreliable 2", /^shard \d: get\(\d\) returned [^]*exactly once[^]*InstallShard/],
  "the old owner keeps a copy": ["shard deletion", /^the nine servers have persisted \d+ bytes[^]*deletes a shard/],
  "a group serves shards that it does not own": ["rejection", /^shard \d: get\(\d\) returned "", expected/],
  "a group serves a shard before it arrives": ["concurrent puts", /^shard \d: get\(\d\) returned [^]*InstallShard/],
  "a group serves nothing while shards move": [
    "unaffected shard",
    /shut down: 100\.\n +get\(\d\) on shard \d has been waiting/,
  ],
  "a rejected clerk does not pause": ["rejection", /the rejected clerks do not pause/],
  "a snapshot lacks the keys": ["snapshots, join", /^shard \d: get\(\d+\) returned "", expected/],
};

runSuite({ part: "4A", tests }, student);

// Two mistakes fill the log with rejected requests, which takes long.
planted.shortPauseMs = byDepth(10, 0);
const endSoon = (lab: Lab): unknown => lab.clock.setTimeout(() => lab.fail(new LabError("time is up")), 20_000);

test("every mistake that can be planted has a test that must catch it", () => {
  expect(Object.keys(CAUGHT).sort()).toEqual(literalsOfType("test/tools/labs/solution-2023/mistakes.ts", "Mistake"));
});

test.each(Object.entries(CAUGHT))("the shard labs of 2023 catch that %s", async (mistake, [title, expected]) => {
  planted.mistake = mistake as Mistake;
  const onLab = mistake === "a group serves nothing while shards move" ? byDepth(endSoon, undefined) : undefined;
  const report = await reportOf(title, student, onLab).finally(() => (planted.mistake = null));
  expect(report).toMatch(expected);
});

test("the exported solution of 4A passes its tests", async () => {
  const subject = subjectOf(shipped, "configsrv.ts", "4A");
  for (const { title } of SUITES["4A"].tests) expect(await reportOf(title, subject)).toBe("passed");
});
